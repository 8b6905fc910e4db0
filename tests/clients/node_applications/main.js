// BullMQ and socket.io with their default settings, as ../application.py runs them.
//
// Usage: node main.js bullmq | bullmq-alone | socket.io
"use strict";

const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { once } = require("node:events");
const { appendFileSync } = require("node:fs");
const { createServer } = require("node:http");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { Redis } = require("ioredis");

const SERVERS = 3;
const POLL_MS = 20;

const nodes = process.env.NODES.split(",").map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});

function connection(index = 0) {
  return process.env.MASTER ? { sentinels: nodes, name: process.env.MASTER } : nodes[index % nodes.length];
}

function work(number) {
  appendFileSync(process.env.JOURNAL, `${number}\n`);
  return number * number;
}

// Each starts an application, and returns the function that runs one job.
const APPLICATIONS = {
  async bullmq() {
    const { Queue, QueueEvents, Worker } = require("bullmq");
    const options = { connection: connection() };
    const queue = new Queue("jobs", options).setMaxListeners(0);
    const events = new QueueEvents("jobs", { ...options, lastEventId: "0-0" });
    const worker = new Worker("jobs", async (job) => work(job.data.number), options);
    for (const it of [queue, events, worker]) it.on("error", (error) => console.error("error:", error));
    return async (number) => (await queue.add("square", { number })).waitUntilFinished(events);
  },

  // The worker tells the result, so the server gets no requests for events.
  async "bullmq-alone"() {
    const { Queue, Worker } = require("bullmq");
    const options = { connection: connection() };
    const queue = new Queue(process.env.QUEUE, options);
    const worker = new Worker(process.env.QUEUE, async (job) => work(job.data.number), options);
    return async (number) => {
      const completed = once(worker, "completed");
      // A replay can replace such an id, but not one that the server has counted.
      await queue.add("square", { number }, { jobId: randomUUID() });
      const [, result] = await completed;
      return result;
    };
  },

  // A job is a broadcast, which the browser at each server has to get once.
  async "socket.io"() {
    const { createAdapter } = require("@socket.io/redis-adapter");
    const { Server } = require("socket.io");
    const { io } = require("socket.io-client");
    const [servers, browsers] = [[], []];
    for (let index = 0; index < SERVERS; index++) {
      const http = createServer().listen(0, "127.0.0.1");
      await once(http, "listening");
      const [publisher, subscriber] = [new Redis(connection(index)), new Redis(connection(index))];
      subscriber.on("close", () => console.error(`error: server ${index} has lost its subscriptions`));
      servers.push(new Server(http, { adapter: createAdapter(publisher, subscriber) }));
      const browser = io(`http://127.0.0.1:${http.address().port}`);
      const seen = new Set();
      browser.onAny((event) => {
        assert(!seen.has(event), `${event} has arrived twice`);
        seen.add(event);
      });
      browsers.push(browser);
      await once(browser, "connect");
    }
    async function subscribed() {
      for (const server of servers) {
        while ((await server.sockets.adapter.serverCount()) !== SERVERS) await sleep(POLL_MS);
      }
    }
    await subscribed();
    return async (number) => {
      // A server misses broadcasts while it connects to another node.
      if (process.env.MASTER) await subscribed();
      servers[number % SERVERS].emit(`job ${number}`);
      await Promise.all(browsers.map((browser) => once(browser, `job ${number}`)));
      return work(number);
    };
  },
};

APPLICATIONS[process.argv[2]]().then(async (run) => {
  for await (const line of createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await Promise.all(JSON.parse(line).map(run))));
  }
});

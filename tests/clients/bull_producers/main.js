// Adds bulks and flows with Bull and BullMQ, at each node, with their default settings.
//
// Usage: node main.js HOST:PORT ...
//
// For each line of input, it prints a line once every producer has added more jobs. At the end of
// the input, workers empty the queues. It then prints the acknowledged jobs that have not run.
"use strict";

const { randomUUID } = require("node:crypto");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const Bull = require("bull");
const { FlowProducer, Queue, Worker } = require("bullmq");

const BULK = 3;
const CALLS = 3;
const PAUSE_MS = 50;
const CONCURRENCY = 50;

const nodes = process.argv.slice(2).map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const job = (id) => ({ name: "job", data: { id }, opts: { jobId: id } });
const step = (id) => ({ ...job(id), queueName: "new" });
// The libraries report each failed attempt to reconnect.
const logging = (client) => client.on("error", (error) => console.error(error.message));

// Each returns a function that adds jobs with the given ids.
const PRODUCERS = {
  "Bull's bulk": (redis) => {
    const queue = logging(new Bull("old", { redis }));
    return (ids) => queue.addBulk(ids.map(job));
  },
  "BullMQ's bulk": (connection) => {
    const queue = logging(new Queue("new", { connection }));
    return (ids) => queue.addBulk(ids.map(job));
  },
  "BullMQ's flow": (connection) => {
    const flows = logging(new FlowProducer({ connection }));
    return ([parent, ...children]) => flows.add({ ...step(parent), children: children.map(step) });
  },
  "BullMQ's bulk of flows": (connection) => {
    const flows = logging(new FlowProducer({ connection }));
    return ([parent, child, ...others]) =>
      flows.addBulk([{ ...step(parent), children: [step(child)] }, ...others.map(step)]);
  },
};

const acknowledged = new Set();
const errors = new Set();
let stopping = false;

async function produce(producer) {
  for (; !stopping; producer.calls++) {
    const ids = Array.from({ length: BULK }, () => `${producer.kind} ${randomUUID()}`);
    await producer.add(ids).then(
      () => ids.forEach((id) => acknowledged.add(id)),
      (error) => errors.add(`${producer.kind}: ${error.message}`),
    );
    await sleep(PAUSE_MS);
  }
}

async function until(condition) {
  while (!(await condition())) await sleep(PAUSE_MS);
}

async function work(connection) {
  const ran = new Set();
  const run = async ({ data }) => void ran.add(data.id);
  const queues = [new Bull("old", { redis: connection }), new Queue("new", { connection })];
  queues[0].process("job", CONCURRENCY, run);
  new Worker("new", run, { connection, concurrency: CONCURRENCY });
  for (const queue of queues) {
    await until(async () => (await queue.getJobCountByTypes("waiting", "active")) === 0);
  }
  return ran;
}

async function main() {
  const producers = nodes.flatMap((node) =>
    Object.entries(PRODUCERS).map(([kind, open]) => ({ kind, add: open({ ...node }), calls: 0 })),
  );
  const running = producers.map(produce);
  for await (const _ of createInterface({ input: process.stdin })) {
    for (const producer of producers) producer.calls = 0;
    await until(() => producers.every(({ calls }) => calls >= CALLS));
    console.log(acknowledged.size);
  }
  stopping = true;
  await Promise.all(running);
  const ran = await work(nodes[0]);
  const lost = [...acknowledged].filter((id) => !ran.has(id));
  process.stdout.write(JSON.stringify({ lost, errors: [...errors] }), () => process.exit());
}

main();

// Uses BullMQ, and ends with an error if a job is lost or not done.
//
// Usage: node main.js TASK COUNT HOST:PORT ...
//
//   faults  adds COUNT jobs a second, also delayed and failing ones, until the input ends
//   clean   completes COUNT jobs, and removes them in one script
//   backlog drains COUNT waiting jobs in one call, and finishes a job behind as many finished ones
//   speed   adds and completes COUNT jobs on a single server, and prints how many in a second
//   produce adds jobs of COUNT bytes until the disks are full, and notes them in the file $JOURNAL
//   work    completes and removes jobs until it is killed, and notes them in the same way
"use strict";

const assert = require("node:assert/strict");
const { appendFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, QueueEvents, Worker } = require("bullmq");
const { Cluster, Redis } = require("ioredis");

const NAME = "queue";
const PREFIX = "{jobs}";
const CONCURRENCY = 50;
const BULK = 100;
const POLL_MS = 20;
const KINDS = {
  usual: {},
  delayed: { delay: 200 },
  urgent: { priority: 1 },
  failing: { attempts: 3, backoff: { type: "fixed", delay: 50 } },
};
// A job whose reply was lost with the leader is active, and waits for its lock to expire. With the
// defaults that takes up to a minute. Locks this short can also expire during an election.
const IMPATIENT = { lockDuration: 2000, stalledInterval: 1000, maxStalledCount: 10, runRetryDelay: 100 };

const [task, count, ...addresses] = process.argv.slice(2);
const nodes = addresses.map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});

function clusterOptions() {
  // Each attempt counts as a redirection, and the default of 16 lasts only 1.6 s without a leader.
  return { prefix: PREFIX, connection: new Cluster(nodes, { maxRedirections: 100 }) };
}

function singleOptions() {
  return { prefix: PREFIX, connection: new Redis({ ...nodes[0], maxRetriesPerRequest: null }) };
}

function optionsByNodes() {
  return nodes.length > 1 ? clusterOptions() : singleOptions();
}

function note(number) {
  appendFileSync(process.env.JOURNAL, `${number}\n`);
}

async function until(condition) {
  while (!(await condition())) await sleep(POLL_MS);
}

function range(length) {
  return Array.from({ length }, (_, n) => n);
}

const TASKS = {
  async faults(perSecond) {
    const options = clusterOptions();
    const queue = new Queue(NAME, options);
    const [done, announced] = [new Set(), new Set()];
    const events = new QueueEvents(NAME, { ...options, lastEventId: "0-0" });
    events.on("completed", ({ jobId }) => announced.add(jobId));
    async function work(job) {
      if (job.name === "failing" && job.attemptsMade < 2) throw new Error("not yet");
      done.add(job.id);
      return job.data.n;
    }
    const workers = range(2).map(() => new Worker(NAME, work, { ...options, ...IMPATIENT, concurrency: 4 }));
    for (const it of [queue, events, ...workers]) it.on("error", (error) => console.error(error.message));
    // This asks every node for CLIENT LIST, so it fails while one is dead.
    await until(async () => (await queue.getWorkersCount()) === workers.length);

    const ids = [];
    process.stdin.resume();
    for (let n = 0; !process.stdin.readableEnded; n++) {
      const [name, settings] = Object.entries(KINDS)[n % Object.keys(KINDS).length];
      // With an id of its own, a job that ioredis sends twice is added once.
      ids.push((await queue.add(name, { n }, { ...settings, jobId: `job-${n}` })).id);
      await sleep(1000 / perSecond);
    }
    await until(async () => announced.size + (await queue.getFailedCount()) >= ids.length);
    assert.deepEqual(done, new Set(ids));
    assert.deepEqual(announced, done);
    const left = Object.entries(await queue.getJobCounts()).filter(([, jobs]) => jobs);
    assert.deepEqual(left, [["completed", ids.length]]);
    for (const job of await queue.getCompleted()) assert.equal(`job-${job.returnvalue}`, job.id);
  },

  async clean(jobs) {
    const options = clusterOptions();
    const queue = new Queue(NAME, options);
    for (let added = 0; added < jobs; added += BULK) {
      await queue.addBulk(range(Math.min(BULK, jobs - added)).map((n) => ({ name: "usual", data: { n } })));
    }
    const worker = new Worker(NAME, async () => {}, { ...options, concurrency: CONCURRENCY });
    await until(async () => (await queue.getCompletedCount()) === jobs);
    await worker.close();
    const beganMs = performance.now();
    const removed = await queue.clean(0, jobs, "completed");
    console.log(`${jobs} jobs cleaned in ${Math.round(performance.now() - beganMs)} ms`);
    assert.equal(new Set(removed).size, jobs);
    assert.equal(await queue.getCompletedCount(), 0);
    assert.equal(await queue.getJob(removed.at(-1)), undefined);
    await queue.obliterate();
  },

  async backlog(jobs) {
    const standalone = { connection: new Redis({ ...nodes[0], maxRetriesPerRequest: null }) };
    const options = nodes.length > 1 ? clusterOptions() : standalone;
    const queue = new Queue(NAME, options);
    async function fill() {
      for (let added = 0; added < jobs; added += BULK) {
        await queue.addBulk(range(Math.min(BULK, jobs - added)).map((n) => ({ name: "usual", data: { n } })));
      }
    }
    async function timed(what, action) {
      const beganMs = performance.now();
      await action();
      console.log(`${jobs} jobs ${what} in ${Math.round(performance.now() - beganMs)} ms`);
    }
    await fill();
    await timed("drained", () => queue.drain());
    assert.equal(await queue.getWaitingCount(), 0);
    assert.equal(await queue.getJob(`${jobs}`), undefined);

    await fill();
    const worker = new Worker(NAME, async () => {}, { ...options, concurrency: CONCURRENCY });
    await until(async () => (await queue.getCompletedCount()) === jobs);
    await queue.add("last", {}, { removeOnComplete: { count: 10 } });
    await timed("removed", () => until(async () => (await queue.getCompletedCount()) === 10));
    assert.equal(await queue.getActiveCount(), 0);
    assert.equal(await queue.getJob(`${jobs + 1}`), undefined);
    await worker.close();
    await queue.obliterate();
  },

  async speed(jobs) {
    const options = singleOptions();
    const queue = new Queue(NAME, { ...options, defaultJobOptions: { removeOnComplete: true } });
    const worker = new Worker(NAME, async () => {}, { ...options, concurrency: CONCURRENCY });
    await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
    let [added, completed] = [0, 0];
    const finished = new Promise((resolve) => worker.on("completed", () => ++completed === jobs && resolve()));
    async function produce() {
      while (added < jobs) await queue.add("usual", { n: added++ });
    }
    const beganMs = performance.now();
    await Promise.all([finished, ...range(CONCURRENCY).map(produce)]);
    console.log((1000 * jobs) / (performance.now() - beganMs));
  },

  async produce(jobBytes) {
    const queue = new Queue(NAME, { ...optionsByNodes(), defaultJobOptions: { removeOnComplete: true } });
    let added = 0;
    async function produce() {
      try {
        for (;;) note((await queue.add("usual", { n: added++, text: "x".repeat(jobBytes) })).data.n);
      } catch (error) {
        assert.match(error.message, /MISCONF|OOM/);
      }
    }
    await Promise.all(range(CONCURRENCY).map(produce));
  },

  async work() {
    const options = { ...optionsByNodes(), concurrency: CONCURRENCY, autorun: false };
    await new Worker(NAME, async (job) => note(job.data.n), options).on("error", console.error).run();
  },
};

TASKS[task](Number(count)).then(() => process.exit());

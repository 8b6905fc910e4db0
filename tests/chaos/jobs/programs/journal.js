// The journal, the job and the producer's loop of Bull and BullMQ; see ../application.py.
"use strict";

const fs = require("node:fs");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");

const KINDS = process.env.KINDS.split(",");
const OPTIONS = { scheduled: { delay: 1000 }, retried: { backoff: 1000 } };

const now = () => (Date.now() / 1000).toFixed(3);
const note = (job, event) => fs.appendFileSync("journal", `${now()} ${job} ${event}\n`);
const kindOf = (job) => KINDS[job.slice("job-".length) % KINDS.length];

async function work(id) {
  const [job, child] = id.split("/");
  if (child) return note(job, `ran child ${child}`);
  note(job, "popped");
  await sleep(20);
  if (fs.existsSync("stall")) {
    note(job, "stalled");
    await new Promise(() => {});
  }
  if (kindOf(job) === "retried" && !fs.existsSync(`failed/${job}`)) {
    fs.writeFileSync(`failed/${job}`, "");
    note(job, "failed as planned");
    throw new Error("as planned");
  }
  note(job, "done");
}

async function produce(add) {
  let number = 0;
  for await (const line of createInterface({ input: process.stdin })) {
    for (let left = Number(line); left; ) {
      const job = `job-${number++}`;
      try {
        await add({ jobId: job, attempts: 3, removeOnComplete: 1000, ...OPTIONS[kindOf(job)] });
        note(job, "acknowledged");
        left--;
      } catch (error) {
        console.log(`${now()} ${job} was not acknowledged: ${error.message}`);
        await sleep(200);
      }
    }
  }
}

module.exports = { kindOf, produce, work };

// BullMQ; see ../job_libraries.py.
"use strict";

const fs = require("node:fs");
const { Queue, Worker } = require("bullmq");

const url = new URL(process.env.URL);
const connection = { host: url.hostname, port: Number(url.port), db: Number(url.pathname.slice(1)) };
const note = (job, event) => fs.appendFileSync("journal", `${job} ${event}\n`);

async function work({ data: { job } }) {
  note(job, "began");
  if (job.startsWith("hanging")) await new Promise(() => {});
  if (job.startsWith("doomed") || fs.existsSync("failing")) throw new Error("as planned");
  note(job, "done");
}

async function main(jobs) {
  const queue = new Queue("mail", { connection });
  for (const job of jobs) {
    const options = { attempts: job.startsWith("doomed") ? 1 : 10000, backoff: 5000, stackTraceLimit: 1 };
    if (job.startsWith("later")) options.delay = 3600000;
    if (job.endsWith("0")) options.priority = 1;
    await queue.add("run", { job }, options);
  }
  if (!jobs.length) {
    const { waiting, prioritized, active, delayed, failed } = await queue.getJobCounts();
    console.log(JSON.stringify({ waiting: waiting + prioritized, active, scheduled: delayed, failed }));
  }
  await queue.close();
}

if (process.argv[2] === "--work") new Worker("mail", work, { connection }).on("error", console.error);
else main(process.argv.slice(2));

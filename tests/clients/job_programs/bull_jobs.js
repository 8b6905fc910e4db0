// Bull; see ../job_libraries.py.
"use strict";

const fs = require("node:fs");
const Queue = require("bull");

const queue = new Queue("mail", process.env.URL).on("error", console.error);
const note = (job, event) => fs.appendFileSync("journal", `${job} ${event}\n`);

async function work({ data: { job } }) {
  note(job, "began");
  if (job.startsWith("hanging")) await new Promise(() => {});
  if (job.startsWith("doomed") || fs.existsSync("failing")) throw new Error("as planned");
  note(job, "done");
}

async function main(jobs) {
  for (const job of jobs) {
    const options = { attempts: job.startsWith("doomed") ? 1 : 10000, backoff: 5000 };
    if (job.startsWith("later")) options.delay = 3600000;
    if (job.endsWith("0")) options.priority = 1;
    await queue.add({ job }, options);
  }
  if (!jobs.length) {
    const { waiting, active, delayed, failed } = await queue.getJobCounts();
    console.log(JSON.stringify({ waiting, active, scheduled: delayed, failed }));
  }
  await queue.close();
}

if (process.argv[2] === "--work") queue.process(work);
else main(process.argv.slice(2));

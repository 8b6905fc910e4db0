// The producer for BullMQ. A job of the kind `flow` runs after its two children.
"use strict";

const { FlowProducer, Queue } = require("bullmq");
const connection = require("./connection");
const { kindOf, produce } = require("./journal.js");

const queue = new Queue("sums", { connection }).on("error", console.error);
const flows = new FlowProducer({ connection }).on("error", console.error);

produce((options) => {
  const job = options.jobId;
  if (kindOf(job) !== "flow") return queue.add("add", {}, options);
  const step = (jobId) => ({ name: "add", queueName: "sums", opts: { ...options, jobId } });
  return flows.add({ ...step(job), children: [step(`${job}/1`), step(`${job}/2`)] });
});

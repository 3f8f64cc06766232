// BullMQ's part of ../home_regions.py. The job and its environment are those of ../shipped/paced_jobs.py. Any error ends the program.
// usage: bullmq_paced.js PORT work
//        bullmq_paced.js PORT add SHARE NUMBER...
//        bullmq_paced.js PORT results NUMBER...      waits for these jobs, and prints their results as JSON
const { appendFileSync, readFileSync } = require("node:fs");
const { setTimeout } = require("node:timers/promises");
const { Queue, QueueEvents, Worker } = require("bullmq");

const POLL_MS = 5;
const [port, mode, ...numbers] = process.argv.slice(2);
const options = { connection: { host: "127.0.0.1", port: Number(port) } };

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function paced({ data: { number, share } }) {
  const started = (ledger) => readFileSync(ledger, "utf8").split("\n").length - 1;
  appendFileSync(process.env.LEDGER, `${number}\n`);
  const count = Math.min(started(process.env.LEDGER), share);
  while (started(process.env.OTHER_LEDGER) < count) await setTimeout(POLL_MS);
  return number * number;
}

async function work() {
  new Worker("mail", paced, options).on("error", fail);
}

async function add(share, ...numbers) {
  const queue = new Queue("mail", options).on("error", fail);
  for (const number of numbers) await queue.add("paced", { number, share }, { jobId: `job-${number}` });
  await queue.close();
}

async function results(...numbers) {
  const queue = new Queue("mail", options).on("error", fail);
  const events = new QueueEvents("mail", options).on("error", fail);
  await events.waitUntilReady();
  const found = [];
  for (const number of numbers) found.push(await (await queue.getJob(`job-${number}`)).waitUntilFinished(events));
  console.log(JSON.stringify(found));
  await Promise.all([queue.close(), events.close()]);
}

({ work, add, results })[mode](...numbers.map(Number)).catch(fail);

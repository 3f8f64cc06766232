// BullMQ adds a job for each number that it reads. A job appends its number to LEDGER. Any error ends the program.
// usage: bullmq_jobs.js PORT LEDGER
const { appendFile } = require("node:fs/promises");
const readline = require("node:readline");
const { Queue, Worker } = require("bullmq");

const connection = { host: "127.0.0.1", port: Number(process.argv[2]) };
const queue = new Queue("mail", { connection });
const worker = new Worker("mail", (job) => appendFile(process.argv[3], `${job.data.number}\n`), { connection });

function fail(error) {
  console.error(error);
  process.exit(1);
}

queue.on("error", fail);
worker.on("error", fail);
readline.createInterface({ input: process.stdin }).on("line", (line) => queue.add("record", { number: Number(line) }).catch(fail));

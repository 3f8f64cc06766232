// BullMQ adds a job for each number that it reads. A job appends its number to LEDGER. Any error ends the program.
// usage: bullmq_jobs.js PORT LEDGER [ACKNOWLEDGED]
//
// With ACKNOWLEDGED it runs for long, over TLS, at a cluster whose nodes fail. It only prints errors, and appends the number of each
// job that the server has acknowledged to that file. Every tenth job is delayed.
const { appendFile } = require("node:fs/promises");
const readline = require("node:readline");
const { Queue, Worker } = require("bullmq");

const [port, ledger, acknowledged] = process.argv.slice(2);
const connection = { host: "127.0.0.1", port: Number(port) };
// The tag keeps the queue in one shard. A job whose worker has lost the reply is stalled, and gets its next turn within 15 s.
const lasting = {
  connection: { ...connection, tls: {} },
  prefix: "{bull}",
  defaultJobOptions: { removeOnComplete: 100 },
  lockDuration: 10_000,
  stalledInterval: 5000,
  maxStalledCount: 100,
};
const options = acknowledged ? lasting : { connection };
const queue = new Queue("mail", options);
const worker = new Worker("mail", (job) => appendFile(ledger, `${job.data.number}\n`), options);

function fail(error) {
  console.error(new Date(), acknowledged ? error.message : error);
  if (!acknowledged) process.exit(1);
}

async function add(number) {
  await queue.add("record", { number }, acknowledged && number % 10 === 9 ? { delay: 1000 } : {});
  if (acknowledged) await appendFile(acknowledged, `${number}\n`);
}

queue.on("error", fail);
worker.on("error", fail);
readline.createInterface({ input: process.stdin }).on("line", (line) => add(Number(line)).catch(fail));

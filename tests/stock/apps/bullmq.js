// BullMQ on a single server: several queues with two workers each. Its scripts write first, and make the names of jobs' keys later.
// usage: bullmq.js PORT     Prints how often each job was done, and what BullMQ counts, as JSON.
const { FlowProducer, Queue, Worker } = require("bullmq");

const connection = { host: "127.0.0.1", port: Number(process.argv[2]) };
const NAMES = ["mail", "images", "reports", "hooks"];
const JOBS = 150;
const FLOWS = 200;

async function main() {
  const done = {};
  const errors = [];
  const queues = NAMES.map((name) => new Queue(name, { connection }));
  const flows = new FlowProducer({ connection });
  const work = async (job) => {
    if (job.data.failsOnce && job.attemptsMade === 0) throw new Error("once more");
    await job.updateProgress(50);
    done[job.data.name] = (done[job.data.name] ?? 0) + 1;
  };
  const workers = [...NAMES, ...NAMES].map((name) => new Worker(name, work, { connection, concurrency: 8 }));
  for (const part of [...queues, ...workers, flows]) part.on("error", (error) => errors.push(error.message));

  const options = [{}, { priority: 3 }, { delay: 20 }, { lifo: true }, { attempts: 2 }];
  const added = queues.map(async (queue) => {
    for (let i = 0; i < JOBS; i++) {
      const opts = options[i % options.length];
      await queue.add("job", { name: `${queue.name} ${i}`, failsOnce: "attempts" in opts }, opts);
    }
  });
  // A parent waits for a child in each queue. They are added in a transaction, and a child's script changes its parent's queue.
  for (let i = 0; i < FLOWS; i++) {
    const children = NAMES.map((queueName) => ({ name: "child", queueName, data: { name: `child ${queueName} ${i}` } }));
    await flows.add({ name: "parent", queueName: NAMES[i % NAMES.length], data: { name: `parent ${i}` }, children });
  }
  await Promise.all(added);

  const jobs = NAMES.length * JOBS + FLOWS * (NAMES.length + 1);
  const count = async () => {
    const counts = {};
    for (const queue of queues) {
      for (const [state, number] of Object.entries(await queue.getJobCounts())) {
        if (number > 0) counts[state] = (counts[state] ?? 0) + number;
      }
    }
    return counts;
  };
  while (errors.length === 0 && ((await count()).completed ?? 0) < jobs) await new Promise((go) => setTimeout(go, 20));
  if (errors.length === 0) await Promise.all(workers.map((worker) => worker.close()));
  return { jobs, done, counts: await count(), errors };
}

main().then(
  (seen) => process.stdout.write(JSON.stringify(seen), () => process.exit(0)),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);

// The units of work for Node.js. Each function returns what does one unit, and what checks the result of all.
const assert = require("assert/strict");

const USERS = 100, PAGES = 1000, RECEIVERS = 10;

const range = (length) => Array.from({ length }, (_, at) => at);
const ioredis = (url, options) => new (require("ioredis").Redis)(url, options);
// Some libraries tell of errors by events, and do not throw.
const fail = (error) => assert.fail(error);

// Adds a job and waits until the worker has completed it.
async function jobs(name, url, clients, total) {
  const { Queue, Worker } = require("bullmq");
  const connection = { url }, runs = new Array(total).fill(0), waiting = [];
  const queue = new Queue(name, { connection }).on("error", fail);
  new Worker(name, async (job) => ++runs[job.data.number], { connection, concurrency: clients })
    .on("error", fail)
    .on("completed", (job) => waiting[job.data.number]());
  return {
    unit: (number) => Promise.all([new Promise((resolve) => (waiting[number] = resolve)), queue.add("mail", { number })]),
    verify: async () => assert(runs.every((count) => count === 1) && (await queue.getCompletedCount()) === total),
  };
}

async function limiter(url, clients, total) {
  const { RateLimiterRedis } = require("rate-limiter-flexible");
  const quota = Math.floor((Math.floor(total / USERS) * 9) / 10);
  const limiter = new RateLimiterRedis({ storeClient: ioredis(url), points: quota, duration: 3600 });
  let allowed = 0;
  return {
    unit: (number) => limiter.consume(`user:${number % USERS}`).then(() => allowed++, (no) => no instanceof Error && fail(no)),
    verify: () => assert.equal(allowed, USERS * quota),
  };
}

// What express-session does for a request: it loads the session, and touches it. Every tenth unit saves it instead.
async function sessions(url) {
  // By its name it can only be imported, and `import` does not look in NODE_PATH.
  const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis`);
  const store = new RedisStore({ client: await require("redis").createClient({ url }).connect() });
  const session = (user) => ({ cookie: { path: "/", httpOnly: true }, user, cart: range(50) });
  await Promise.all(range(USERS).map((user) => store.set(`id-${user}`, session(user))));
  async function unit(number) {
    const user = number % USERS, loaded = await store.get(`id-${user}`);
    assert.equal(loaded.user, user);
    await (number % 10 ? store.touch(`id-${user}`, loaded) : store.set(`id-${user}`, loaded));
  }
  return { unit, verify: async () => assert.equal(await store.length(), USERS) };
}

// Reads a page. Every tenth unit writes it again.
async function cache(url) {
  const { Keyv } = require("keyv");
  const keyv = new Keyv(new (require("@keyv/redis").default)(url)).on("error", fail);
  const keys = range(PAGES).map((at) => `page:${at}`), page = (key) => key.padEnd(1000);
  for (const key of keys) await keyv.set(key, page(key));
  async function unit(number) {
    const key = keys[number % PAGES];
    assert.equal(await keyv.get(key), page(key));
    if (number % 10 === 0) assert(await keyv.set(key, page(key)));
  }
  return { unit, verify: async () => assert.deepEqual(await keyv.getMany(keys), keys.map(page)) };
}

// One server sends an event, and waits until all others have it. None of them listens on a port.
async function fanOut(url, clients, total) {
  const { Server } = require("socket.io");
  const { createAdapter } = require("@socket.io/redis-adapter");
  async function start() {
    const subscriber = ioredis(url), server = new Server({ adapter: createAdapter(ioredis(url), subscriber) });
    // The reply comes after those to the adapter's subscriptions.
    await subscriber.ping();
    return server;
  }
  const [sender, ...receivers] = await Promise.all(range(1 + RECEIVERS).map(start));
  const copies = new Array(total).fill(0), waiting = [];
  for (const server of receivers) server.on("news", (number) => ++copies[number] === RECEIVERS && waiting[number]());
  const unit = (number) => new Promise((resolve) => {
    waiting[number] = resolve;
    sender.serverSideEmit("news", number, "x".repeat(100));
  });
  return { unit, verify: () => assert(copies.every((count) => count === RECEIVERS)) };
}

module.exports = {
  "bullmq": (...words) => jobs("mail", ...words),
  // BullMQ's manual asks for a hash tag in a cluster.
  "bullmq-tagged": (...words) => jobs("{mail}", ...words),
  "rate-limiter-flexible": limiter,
  "connect-redis": sessions,
  "keyv": cache,
  "socket.io": fanOut,
};

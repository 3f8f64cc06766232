// An application that counts with node-redis. What it does and answers is in ../apps.py.
"use strict";
const { createClient, createCluster, createSentinel, DisconnectsClientError } = require("redis");
const { count } = require("./counter.js");

const [mode, ...ports] = process.argv.slice(2);
const connect = () => {
  if (mode === "cluster") {
    const rootNodes = ports.map((port) => ({ url: `redis://127.0.0.1:${port}` }));
    return createCluster({ rootNodes, commandOptions: { timeout: 1000 } });
  }
  if (mode === "server") return createClient({ url: `redis://127.0.0.1:${ports[0]}`, commandOptions: { timeout: 1000 } });
  const sentinelRootNodes = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
  return createSentinel({ name: "mymaster", sentinelRootNodes });
};

// When node-redis reads the slots anew it closes its connection to a former primary, and fails the commands that it has just put there.
// It does so with Redis too.
const isDroppedByClient = (error) => error instanceof DisconnectsClientError && error.stack.includes("#discover");

(async () => {
  const client = connect();
  let report = (error) => console.error(error);
  client.on("error", (error) => report(error));
  await client.connect();
  report = count(`node-redis:${mode}`, (key) => client.incr(key), isDroppedByClient);
})();

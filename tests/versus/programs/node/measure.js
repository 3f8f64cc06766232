// The protocol of applications.py, for Node.js. A client is an async loop. All share the connections of the library.
const { once } = require("events");
const libraries = require("./libraries.js");

async function main(library, port, clients, warm, total) {
  const { unit, verify } = await libraries[library](`redis://127.0.0.1:${port}`, clients, total);
  const latencies = new Array(total).fill(0);
  async function client(first, end) {
    for (let number = first; number < end; number += clients) {
      const begun = performance.now();
      await unit(number);
      latencies[number] = Math.round((performance.now() - begun) * 1000);
    }
  }
  const run = (first, end) => Promise.all(Array.from({ length: clients }, (_, at) => client(first + at, end)));
  await run(0, warm);
  console.log("ready");
  await once(process.stdin, "data");
  await run(warm, total);
  console.log(latencies.slice(warm).join(" "));
  await once(process.stdin, "end");
  await verify();
  process.exit(0);
}

main(process.argv[2], ...process.argv.slice(3).map(Number));

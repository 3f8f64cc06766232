// Prints what FalkorDB's JavaScript client gets, a line for each step. graph_clients.py compares the lines.
const { FalkorDB } = require("falkordb");

const [port, create, types] = process.argv.slice(2);
const show = (value) => console.log(JSON.stringify(value));
// How long a query takes, and whether its plan was cached, differs from run to run.
const counts = ({ stats }) => Object.entries(stats).filter(([name]) => !/time|cached/i.test(name));

async function main() {
  const database = await FalkorDB.connect({ socket: { host: "127.0.0.1", port: Number(port) } });
  const graph = database.selectGraph("people");
  show(counts(await graph.query(create)));
  show((await graph.roQuery("MATCH p = (a)-[r]->(b) RETURN a, r, b, p", { TIMEOUT: 30000 })).data);
  show((await graph.query(types)).data);
  const params = { text: 'a "b" \\ ä', numbers: [1, -2.5, 1e-7, null], map: { yes: true } };
  show((await graph.query("RETURN $text, $numbers, $map", { params })).data);
  show(await graph.query("RETURN 1 / 0").catch((error) => error.message));
  show(await database.list());
  show(await graph.copy("{people}2"));
  show(counts(await graph.createNodeRangeIndex("Person", "name")));
  show(counts(await graph.createNodeVectorIndex("Person", { dimension: 2, similarityFunction: "cosine" }, "v")));
  await graph.constraintCreate("UNIQUE", "NODE", "Person", "name");
  show((await graph.roQuery("CALL db.constraints() YIELD type, label, properties")).data);
  show((await graph.explain("MATCH (n) RETURN n"))[0]);
  show((await graph.memoryUsage())[0]);
  show(await database.configGet("RESULTSET_SIZE"));
  // The client caches the names of labels and properties. Another client makes the graph anew, with other names.
  const other = await FalkorDB.connect({ socket: { host: "127.0.0.1", port: Number(port) } });
  await other.selectGraph("people").delete();
  await other.selectGraph("people").query("CREATE (:Town {size: 7})");
  await other.close();
  show((await graph.roQuery("MATCH (n) RETURN n")).data);
  await graph.delete();
  show(await database.list());
  await database.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});

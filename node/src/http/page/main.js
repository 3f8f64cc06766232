// What is asked of the server, and when.
// The address keeps what is shown, so that it can be sent to others.
const [wantedStep, wantedNode] = location.hash.slice(1).split(',');
let step = KEPT[wantedStep] ? +wantedStep : 1, node = /^\w+$/.test(wantedNode || '') ? wantedNode : '';
// The answers of /api/cluster, /api/nodes and /api/explain. `silence`: why there are no new ones.
let cluster = null, latest = {}, explained = null, silence = '';

// What the server answers. An error is thrown with the server's own sentence.
async function get(path) {
  // Without the name and password that the page's own address may have: fetch refuses those.
  const answer = await fetch(location.origin + location.pathname + 'api/' + path, { signal: AbortSignal.timeout(8000) });
  if (!answer.ok) throw new Error((await answer.text()).trim());
  return answer.json();
}
const ofNode = () => node ? '?node=' + node : '';

// Asks again and again, but not while nobody looks. What a part cannot show it says in its own place.
function every(pause, place, ask) {
  let timer = 0, turn = 0;
  const run = async () => {
    clearTimeout(timer);
    const mine = ++turn;
    if (!document.hidden) {
      try {
        await ask(() => mine === turn);
      } catch (error) {
        if (mine === turn) place?.replaceChildren(el('p', 'soft', error.message));
      }
    }
    if (mine === turn) timer = setTimeout(run, pause());
  };
  document.addEventListener('visibilitychange', () => document.hidden || run());
  run();
  return run;
}

const numbers = every(() => step === 1 ? 2000 : step * 500, null, async isWanted => {
  const got = await get(`history?step=${step}&since=${wantedSince()}${node && '&node=' + node}`).catch(() => null);
  if (!isWanted()) return;
  if (got) addPoints(got);
  draw();
});

// The server keeps the sums that a page has asked for. So the ranges that are not shown are asked for too, and outlast a node.
const askedUntil = {};
every(() => 20000, null, async () => {
  for (const other of Object.keys(KEPT).filter(other => node || +other !== step)) {
    const got = await get(`history?step=${other}&since=${askedUntil[other] || 0}`);
    askedUntil[other] = got.from + got.missing.length * got.step;
  }
});

const explain = every(() => cluster?.mode === 'standalone' ? 600000 : 10000, null, async isWanted => {
  // A node outside a cluster answers with an error, and so does one whose user may not run the command.
  const got = await get('explain').catch(() => null);
  if (!isWanted()) return;
  explained = Array.isArray(got) ? got : null;
  service();
});

every(() => 2000, null, async isWanted => {
  const answers = await Promise.all([get('cluster'), get('nodes')]).catch(error => error);
  if (!isWanted()) return;
  silence = Array.isArray(answers) ? '' : answers.name === 'Error' ? answers.message : 'The node of this page does not answer';
  if (silence) return service();
  const before = cluster, differs = part => JSON.stringify(before && part(before)) !== JSON.stringify(part(cluster));
  [cluster, latest] = answers;
  cluster.nodes.sort((a, b) => a.address.localeCompare(b.address, 'en', { numeric: true }));
  if (differs(one => one.nodes.map(({ id, address }) => [id, address]))) choices();
  if (differs(one => [one.history, one.names.map(({ address, name }) => [address, name])])) events();
  if (before && differs(one => [one.is_ok, one.unserved, one.nodes])) explain();
  [head, service, nodes, regions, feeds, draw].forEach(show => show());
  if (cluster.moves?.length) moves(await get('moves'));
  else $('moves').replaceChildren();
});

const keys = every(() => 5000, $('hot'), showKeys);
const slow = every(() => 5000, $('slow'), showSlow);
const commands = every(() => 5000, $('commands'), showCommands);

function choose(nextNode, nextStep) {
  const isNew = node !== nextNode || step !== nextStep;
  [node, step] = [nextNode, nextStep];
  $('node').value = node;
  document.querySelector(`[name=step][value="${step}"]`).checked = true;
  if (!isNew) return;
  [points, from, cursor] = [[], 0, null];
  location.replace('#' + [step, node].filter(Boolean).join(','));
  if (cluster) nodes();
  [numbers, keys, slow, commands].forEach(run => run());
}
$('node').onchange = () => choose($('node').value, step);
$('range').onchange = event => choose(node, +event.target.value);
choose(node, step);
onresize = () => { draw(); slots(); };
matchMedia('(prefers-color-scheme: dark)').onchange = onresize;

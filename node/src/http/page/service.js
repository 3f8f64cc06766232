// The first card: whether keys are served, the bar of slots, and what needs attention.
const SLOTS = 16384;
const stateOf = id => latest[id]?.state;
const slotOwners = () => cluster.nodes.filter(one => one.slots.length).sort((a, b) => a.slots[0][0] - b.slots[0][0]);
// Far from red and orange, which mean trouble.
const shardColor = i => `hsl(${170 + i * 53 % 130} 45% ${i % 2 ? 46 : 60}%)`;
const isOrphan = one => !!one.primary && one.health !== 'failed'
  && (nodeOf(one.primary)?.health === 'failed' || stateOf(one.id)?.is_link_up === false);

// What is wrong with the keys of a node; null: nothing. The kinds are `lost`, `all` and `writes` for what is refused, and `unsure`.
function trouble(owner) {
  const state = stateOf(owner.id);
  // The voters keep a shard closed while it waits for a copy. Their sentence begins with its slots.
  const isClosed = (cluster.unserved || []).some(text => parseInt(text.replace(/^Slots /, '')) === owner.slots[0]?.[0]);
  if (owner.health === 'failed') return { kind: 'lost', why: `${owner.address} has failed` };
  if (isClosed) return { kind: 'lost', why: 'no copy is known to have all writes' };
  if (state?.refuses) return { kind: state.refuses, why: state.refuses_because };
  if (state?.findings?.[0]?.refuses === 'some') return { kind: 'unsure', why: state.findings[0].cause };
  if (owner.health !== 'online' || latest[owner.id]?.error?.startsWith('It ')) return { kind: 'unsure', why: `${owner.address} does not answer` };
  // An older node does not say what it refuses. It is taken to be like this one.
  if (!state && !cluster.is_ok) return { kind: stateOf(cluster.me)?.refuses || 'unsure', why: 'the cluster is down' };
  return null;
}

// Ranges in order, with neighbours joined.
function merged(ranges) {
  const all = [];
  for (const [a, b] of [...ranges].sort(([a], [b]) => a - b)) {
    if (all.at(-1)?.[1] === a - 1) all.at(-1)[1] = b;
    else all.push([a, b]);
  }
  return all;
}

// All slots in trouble, by kind and reason, the worst first.
function troubles() {
  const isCluster = cluster.mode === 'cluster', groups = new Map();
  const add = (one, ranges) => groups.set(one.kind + one.why, { ...one, ranges: merged([...groups.get(one.kind + one.why)?.ranges || [], ...ranges]) });
  for (const owner of isCluster ? slotOwners() : cluster.nodes) {
    const found = trouble(owner);
    if (found) add(found, isCluster ? owner.slots : [[0, SLOTS - 1]]);
  }
  let next = 0;
  for (const [a, b] of isCluster ? [...merged(cluster.nodes.flatMap(one => one.slots)), [SLOTS, SLOTS]] : []) {
    if (a > next) add({ kind: 'lost', why: 'no node owns them' }, [[next, a - 1]]);
    next = b + 1;
  }
  const order = ['lost', 'all', 'writes', 'unsure'];
  return [...groups.values()].sort((a, b) => order.indexOf(a.kind) - order.indexOf(b.kind));
}

// A level and a headline.
function verdict(all) {
  const slotsIn = (...kinds) => sum(all.filter(one => kinds.includes(one.kind)), one => size(one.ranges));
  const [refused, readOnly, unsure] = [slotsIn('lost', 'all'), slotsIn('writes'), slotsIn('unsure')];
  const part = n => `${n} of ${SLOTS} slots`;
  if (refused === SLOTS) return ['bad', 'No keys are served'];
  if (refused) return ['bad', `${part(refused)} are not served`];
  if (readOnly) return ['bad', readOnly === SLOTS ? 'Writes are refused' : `${part(readOnly)} refuse writes`];
  if (unsure) return ['warn', `${part(unsure)} may not be served`];
  if (cluster.mode !== 'cluster' && isOrphan(cluster.nodes[0])) return ['warn', 'This replica has no link to its primary'];
  if (stateOf(cluster.me)?.region?.state === 'filling') return ['warn', 'This region is being filled, and serves only the slots that it has'];
  return ['good', 'All keys are served'];
}

function service() {
  document.querySelector('main').classList.toggle('is-stale', !!silence);
  if (!cluster && !silence) return;
  const all = silence ? [] : troubles();
  const [level, headline] = silence ? ['warn', silence] : verdict(all);
  $('service').dataset.level = level;
  if ($('verdict').textContent !== headline) $('verdict').textContent = headline;
  document.title = level === 'good' ? 'Shoal' : `${headline} · Shoal`;
  const what = { lost: 'are not served', all: 'are refused', writes: 'refuse writes', unsure: 'may not be served' };
  $('unserved').replaceChildren(...all.map(({ kind, why, ranges }) =>
    el('p', '', el('b', '', cluster.mode === 'cluster' ? `Slots ${plain(ranges)}` : 'All keys'), ` ${what[kind]}: ${why}.`)));
  $('slots-part').hidden = !!silence || cluster.mode !== 'cluster';
  $('attention').hidden = !!silence;
  if (silence) return $('unserved').append(el('p', '', 'It is not known whether keys are served. What is shown below is old.'));
  slots();
  attention(level === 'good');
}

let hotSlots = [], pointedSlot = null;
function slots() {
  if (!cluster || $('slots-part').hidden) return;
  const [pen, width, height] = prepare($('slots')), x = slot => slot / SLOTS * width;
  const fill = (style, ranges) => {
    pen.fillStyle = style;
    for (const [a, b] of ranges) pen.fillRect(x(a), 0, Math.max(x(b + 1) - x(a), 1), height);
  };
  const owners = slotOwners(), all = troubles();
  owners.forEach((owner, i) => fill(shardColor(i), owner.slots));
  pen.fillStyle = color('text');
  for (const { slot } of hotSlots) pen.fillRect(x(slot) - 1, height / 2, 3, height / 2);
  for (const { kind, ranges } of [...all].reverse()) fill(color(kind === 'lost' ? 'bad' : kind === 'unsure' ? 'c2' : 'amber'), ranges);
  const has = ranges => ranges.some(([a, b]) => a <= pointedSlot && pointedSlot <= b), owner = owners.find(one => has(one.slots));
  const hot = hotSlots.slice(0, 5).map(one => `${one.slot} (${count(one.calls_per_s)}/s)`).join(', ');
  $('slot').textContent = pointedSlot !== null
    ? `Slot ${pointedSlot} ` + (owner ? `belongs to ${owner.address}, with ${plain(owner.slots)}` : 'has no owner')
    : all.length ? 'Slots by owner. Red: not served. Amber: refused. Grey: not known.' : 'Slots by owner' + (hot && '. Hot slots: ' + hot);
  $('slots').setAttribute('aria-label', owners.map(one => `${one.address}: ${plain(one.slots)}`).join('; '));
}
$('slots').onpointermove = event => {
  pointedSlot = Math.min(SLOTS - 1, Math.max(0, Math.floor(event.offsetX / $('slots').clientWidth * SLOTS)));
  slots();
};
$('slots').onpointerleave = () => { pointedSlot = null; slots(); };

function moves(answers) {
  const known = Object.values(answers).flatMap(all => Array.isArray(all) ? all : []);
  $('moves').replaceChildren(el('h3', '', 'Slots on their way'), ...cluster.moves.map(one => {
    const state = known.find(other => other.id === one.id && other.is_export);
    const left = state ? `, ${bytes(state.remaining_bytes)} left, since ${seconds((Date.now() - state.created_ms) / 1000)}` : '';
    return el('p', '', `${plain(one.slots)} from ${addressOf(one.from)} to ${addressOf(one.to)}${left}`);
  }));
}

// What the page sees of a node, beside what CLUSTER EXPLAIN finds.
function warnings(one) {
  const { error, numbers, state } = latest[one.id] || {}, name = one.address;
  return [
    error && one.health !== 'failed' && `${name}: ${error}`,
    numbers?.memory_max && numbers.memory > 0.9 * numbers.memory_max
      && `${name} uses ${percent(100 * numbers.memory / numbers.memory_max)} of its memory limit.`,
    ...(!explained && state?.findings || []).filter(found => found.refuses === 'none').map(found => `${name}: ${found.cause}.`),
    cluster.mode !== 'cluster' && ['failing', 'foreign'].includes(state?.backup) && `${name} writes no backup. ${state.backup_error}.`,
    ...cluster.mode !== 'cluster' ? (state?.feeds || []).flatMap(feedWarnings) : [],
    state?.has_history === false && `${name} has no http-port, so the charts lack it.`,
  ].filter(Boolean);
}

// The limits are those of CLUSTER EXPLAIN.
const FEED_LAG_MS_MAX = 5000, FEED_LOSS_SHOWN_MS = 30 * 60 * 1000;
const isBehind = feed => feed.lag_ms > FEED_LAG_MS_MAX;
const hasRecentLoss = feed => isKnown(feed.loss_age_ms) && feed.loss_age_ms < FEED_LOSS_SHOWN_MS;

function feedWarnings(feed) {
  const name = `The change feed '${feed.stream}'` + (feed.db ? ` of database ${feed.db}` : '');
  return [
    feed.state === 'failing' ? `${name} cannot write its stream: ${feed.last_error}` : isBehind(feed) && `${name} is ${millis(feed.lag_ms)} behind.`,
    hasRecentLoss(feed) && `${name} has lost entries in the last ${seconds(FEED_LOSS_SHOWN_MS / 1000)}.`,
  ];
}

// The others are folded away, so that the charts stay in sight.
const FINDINGS_SHOWN = 3, moreFindings = el('details');
let shownFindings = '';
function attention(isServed) {
  const items = [], add = (severity, text, remedy) => items.push({ severity, text, remedy });
  for (const one of explained || []) {
    const subject = one.subject === 'cluster' || one.text.toLowerCase().includes(one.subject.toLowerCase()) ? '' : one.subject + ': ';
    if (one.severity !== 'ok') add(one.severity, subject + one.text, one.remedy);
  }
  if (!explained) {
    for (const text of cluster.unserved || []) add('error', text);
    for (const one of cluster.nodes) if (one.health === 'failed') add('error', `${one.address} has failed.`);
  }
  for (const text of cluster.nodes.flatMap(warnings)) add('warning', text);
  for (const link of regionLinks()) {
    if (!['online', 'filling'].includes(link.state)) add('warning', `The link to region ${link.name} is in the state ${link.state}.`);
  }
  // The findings may be some seconds older than the headline.
  const isWell = isServed && cluster.nodes.every(one => one.health === 'online');
  if (!items.length && isWell) add('ok', explained?.[0]?.text || 'Nothing needs attention.');
  // Text that stays can be selected and copied.
  const all = JSON.stringify(items.map(({ text, remedy }) => named(`${text} ${remedy}`)));
  if (all === shownFindings) return;
  shownFindings = all;
  const level = severity => ({ error: 'bad', warning: 'warn', ok: 'good' })[severity] || '';
  const lines = items.map(({ severity, text, remedy }) =>
    el('p', '', el('i', 'dot ' + level(severity)), breakable(named(text)), remedy ? el('code', '', named(remedy)) : null));
  if (lines.length > FINDINGS_SHOWN + 1) {
    moreFindings.replaceChildren(el('summary', '', `${lines.length - FINDINGS_SHOWN} more`), ...lines.splice(FINDINGS_SHOWN));
    lines.push(moreFindings);
  }
  $('attention').replaceChildren(...lines);
}

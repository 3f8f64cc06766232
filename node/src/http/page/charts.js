// The charts. Each has a name, how values are written, the least upper end of the scale, and lines: a name and where its values come from.
const share = (a, b) => a === null || b === null || a + b === 0 ? null : 100 * a / (a + b);
const LAG = 'Replication lag';
const CHARTS = [
  ['Commands per second', count, 10, [['reads', p => p.reads], ['writes', p => p.writes], ['others', p => p.others]]],
  ['Errors per second', count, 10, [['error replies', p => p.errors]]],
  ['Command latency', micros, 10, [['median', p => p.median_us], ['99 %', p => p.p99_us]]],
  ['Keys', count, 10, [['keys', p => p.own.keys]]],
  ['Memory', bytes, 1 << 20, [['used', p => p.own.memory], ['RSS', p => p.own.rss], ['limit', p => p.own.memory_max || null]]],
  ['CPU', percent, 10, [['of one core', p => isKnown(p.cpu_us) ? p.cpu_us / 1e4 : null]]],
  ['Network per second', bytes, 1024, [['in', p => p.net_in], ['out', p => p.net_out]]],
  ['Clients', count, 10, [['connected', p => p.clients], ['blocked', p => p.blocked]]],
  ['Hit rate', percent, 100, [['reads that found their key', p => share(p.hits, p.misses)]]],
  ['Keys removed per second', count, 10, [['expired', p => p.expired], ['evicted', p => p.evicted]]],
  [LAG, seconds, 5, [['the slowest', p => p.lag_s]]],
  // Only where values are on flash.
  ['Flash', bytes, 1 << 20, [['values', p => p.cold_bytes], ['files', p => p.cold_disk_bytes]], true],
  ['Flash: values per second', count, 10, [['read', p => p.cold_hits], ['written', p => p.cold_demoted], ['back to memory', p => p.cold_promoted]], true],
  ['Flash: time of a read', micros, 100, [['99 %', p => p.cold_p99_us || null]], true],
  // Only where there are other regions.
  ['Changes between regions are late by', seconds, 1, [['the slowest link, in either direction', p => p.region_lag_s]], true],
  // Only where there is a mirror.
  ['Replies of the mirror per second', count, 10, [['same', p => p.mirror_same], ['different', p => p.mirror_different]], true],
].map(([title, unit, least, lines, isRare]) => {
  const chart = { title, unit, least, lines, canvas: el('canvas'), values: lines.map(() => el('b')) };
  const legend = lines.map(([name], i) => el('span', '', el('i', 'key k' + i), name + ' ', chart.values[i]));
  chart.note = el('span');
  chart.time = el('span');
  chart.heading = new Text(title);
  chart.card = el('section', 'card', el('h2', '', chart.time, chart.heading), el('div', 'legend', ...legend, chart.note), chart.canvas);
  chart.card.hidden = chart.isRare = !!isRare;
  $('charts').append(chart.card);
  chart.canvas.tabIndex = 0;
  chart.canvas.setAttribute('role', 'img');
  return chart;
});
const KEPT = { 1: 600, 10: 2160, 60: 1440 };
const LEFT = 52, BOTTOM = 18;
let points = [], from = 0, cursor = null;

// The shown time: all that is known, but at least a minute.
const shown = () => Math.max(60, points.length);
const color = name => getComputedStyle(document.documentElement).getPropertyValue('--' + name);
const top125 = (max, unit) => {
  const base = unit === bytes ? 1024 : 1000;
  let power = 1;
  while (max / power >= base) power *= base;
  return power * [1, 2, 5, 10, 20, 50, 100, 200, 500, base].find(n => n * power >= max);
};

function prepare(canvas) {
  const ratio = devicePixelRatio || 1, width = canvas.clientWidth, height = canvas.clientHeight;
  if (canvas.width !== Math.round(width * ratio) || canvas.height !== Math.round(height * ratio)) {
    canvas.width = Math.round(width * ratio);
    canvas.height = Math.round(height * ratio);
  }
  const pen = canvas.getContext('2d');
  pen.setTransform(ratio, 0, 0, ratio, 0, 0);
  pen.clearRect(0, 0, width, height);
  return [pen, width, height];
}

// At most four times from `first` to `last`, in seconds, on whole minutes or hours of the local clock.
function ticks(first, last) {
  const gap = 60 * ([1, 2, 5, 10, 15, 30, 60, 120, 180, 360].find(minutes => last - first < 4 * 60 * minutes) || 720);
  const zone = new Date(last * 1000).getTimezoneOffset() * 60, all = [];
  for (let time = Math.ceil((first - zone) / gap) * gap + zone; time <= last; time += gap) all.push(time);
  return all;
}

function draw() {
  const colors = ['c0', 'c1', 'c2'].map(color), soft = color('soft'), line = color('line');
  const span = shown(), end = from + points.length * step, empty = span - points.length;
  $('incomplete').hidden = !points.some(point => point.missing);
  for (const chart of CHARTS) {
    if (chart.isRare) chart.card.hidden = !points.some(point => chart.lines.some(([, value]) => value(point)));
    if (chart.title === LAG) chart.card.hidden = !cluster?.nodes.some(one => one.primary) && !points.some(point => point.lag_s);
    if (chart.card.hidden) continue;
    const [pen, width, height] = prepare(chart.canvas), bottom = height - BOTTOM;
    const columns = chart.lines.map(([, value]) => points.map(value));
    // A limit far above shows no more than its number.
    const highest = column => column.reduce((max, value) => value > max ? value : max, 0);
    const used = highest(columns[0]);
    const isDrawn = column => chart.title !== 'Memory' || column !== columns[2] || highest(column) < 3 * used;
    const top = top125(Math.max(chart.least, ...columns.filter(isDrawn).map(highest)), chart.unit);
    const x = i => LEFT + (i + empty + 0.5) * (width - LEFT) / span, y = value => bottom - value / top * (bottom - 8);
    pen.fillStyle = line;
    points.forEach((point, i) => {
      const [left, right] = [x(i - 0.5), x(i + 0.5)].map(Math.round);
      if (point.missing) pen.fillRect(left, 8, Math.max(1, right - left), bottom - 8);
    });
    pen.font = '11px system-ui, sans-serif';
    pen.lineWidth = 1;
    pen.textAlign = 'right';
    pen.textBaseline = 'middle';
    for (const part of [0, 0.5, 1]) {
      pen.strokeStyle = line;
      pen.beginPath();
      pen.moveTo(LEFT, y(top * part));
      pen.lineTo(width, y(top * part));
      pen.stroke();
      pen.fillStyle = soft;
      pen.fillText(chart.unit(top * part), LEFT - 7, y(top * part));
    }
    pen.textBaseline = 'bottom';
    pen.textAlign = 'center';
    for (const time of ticks(end - span * step, end)) {
      const text = clock(time, false), half = pen.measureText(text).width / 2;
      const at = LEFT + (1 - (end - time) / (span * step)) * (width - LEFT);
      pen.fillRect(at, bottom, 1, 3);
      pen.fillText(text, Math.min(at, width - half), height);
    }
    columns.forEach((column, c) => {
      if (!isDrawn(column)) return;
      pen.strokeStyle = colors[c];
      pen.fillStyle = colors[c];
      pen.lineWidth = 1.5;
      pen.setLineDash(chart.title === 'Memory' && c === 2 ? [4, 4] : []);
      for (let i = 0; i < column.length; i++) {
        if (!isKnown(column[i])) continue;
        const first = i;
        pen.beginPath();
        // A line does not lead from a sum that lacks a node to one that has all: the step would look like a change.
        const isAlike = () => !points[i].missing === !points[first].missing;
        for (; i < column.length && isKnown(column[i]) && isAlike(); i++) pen.lineTo(x(i), y(column[i]));
        const last = --i;
        if (last === first) pen.fillRect(x(first) - 1, y(column[first]) - 1, 2, 2);
        pen.stroke();
        if (c > 0) continue;
        pen.lineTo(x(last), bottom);
        pen.lineTo(x(first), bottom);
        pen.globalAlpha = 0.1;
        pen.fill();
        pen.globalAlpha = 1;
      }
      pen.setLineDash([]);
    });
    const at = cursor === null ? points.length - 1 : Math.min(points.length - 1, Math.max(0, cursor - empty));
    if (cursor !== null) {
      pen.fillStyle = soft;
      pen.fillRect(x(at), 0, 1, bottom);
    }
    columns.forEach((column, c) => {
      const value = column[at];
      const isUnlimited = chart.lines[c][0] === 'limit' && points[at]?.own.memory_max === 0;
      chart.values[c].textContent = isKnown(value) ? chart.unit(value) : isUnlimited ? 'none' : '–';
    });
    annotate(chart, points[at]);
    chart.time.textContent = cursor === null ? '' : clock(from + at * step);
    const said = chart.lines.map(([name], c) => name + ' ' + chart.values[c].textContent).join(', ');
    chart.canvas.setAttribute('aria-label', `${chart.title}: ${said}. Arrow keys show earlier values.`);
  }
}

// What a chart's numbers leave out.
function annotate(chart, point) {
  const orphans = chart.title === LAG && cursor === null ? (cluster?.nodes || []).filter(one => (!node || one.id === node) && isOrphan(one)) : [];
  const hasReplicas = !node && cluster?.mode === 'cluster' && cluster.nodes.some(one => one.primary);
  // An older replica reports no lag of its own.
  if (orphans.length && !point?.lag_s) chart.values[0].textContent = 'unknown';
  chart.note.className = orphans.length ? 'is-bad' : '';
  chart.note.textContent = orphans.length ? `${orphans.length} without a primary`
    : point?.missing ? 'incomplete' : '';
  chart.heading.textContent = chart.title + (hasReplicas && ['Keys', 'Memory'].includes(chart.title) ? ' of the primaries' : '');
}

// Takes an answer of /api/history. Its points replace those of the same times.
function addPoints(got) {
  const { series, primaries } = got.incomplete || got;
  const pick = (columns, i) => Object.fromEntries(Object.entries(columns).map(([name, column]) => [name, column[i]]));
  const fresh = series.reads.map((_, i) => ({ ...pick(series, i), own: pick(primaries, i), missing: got.missing[i] }));
  if (!fresh.length) return;
  const index = (got.from - from) / step;
  if (points.length && index >= 0 && index <= points.length) points.splice(index, fresh.length, ...fresh);
  else if (points.length && index > 0 && index < KEPT[step]) {
    points.push(...Array(index - points.length).fill({ own: {} }), ...fresh);
  } else [points, from] = [fresh, got.from];
  const surplus = Math.max(0, points.length - KEPT[step]);
  points.splice(0, surplus);
  from += surplus * step;
}

// The time from which points are asked for. Recent points that lack a node are asked for again: it may only have been late.
function wantedSince() {
  const AGAIN = 30, first = points.findIndex((point, i) => point.missing && i >= points.length - AGAIN);
  return points.length ? from + (first < 0 ? points.length : first) * step : 0;
}

for (const { canvas } of CHARTS) {
  const move = to => { cursor = to; requestAnimationFrame(draw); };
  canvas.onpointermove = event => {
    const part = (event.offsetX - LEFT) / (canvas.clientWidth - LEFT);
    move(Math.min(shown() - 1, Math.max(0, Math.floor(part * shown()))));
  };
  canvas.onpointerleave = canvas.onblur = () => move(null);
  canvas.onkeydown = event => {
    const by = { ArrowLeft: -1, ArrowRight: 1, PageUp: -30, PageDown: 30 }[event.key];
    if (!by) return;
    event.preventDefault();
    move(Math.min(shown() - 1, Math.max(0, (cursor ?? shown() - 1) + by)));
  };
}

// Draws the plots of a report from the JSON in the page; uPlot does the drawing.
(function () {
  "use strict";
  const whole = JSON.parse(document.getElementById("data").textContent);
  const choice = document.getElementById("work"); // only a mix has it
  let data = whole; // what is drawn: the whole run, or the chosen workload
  const root = document.documentElement;
  const paperWidth = 680; // CSS pixels of a page of A4 between its margins
  const hues = 8, dashes = [[], [3, 3], [10, 4, 3, 4]]; // lines beyond the hues differ in their dashes
  let charts = [];

  // color reads a colour of the style sheet, which knows of light and dark.
  const color = (name) => getComputedStyle(root).getPropertyValue("--" + name).trim();

  function digits(v) {
    return v < 9.995 ? +v.toFixed(2) : v < 99.95 ? +v.toFixed(1) : Math.round(v).toLocaleString("en");
  }
  // time writes microseconds.
  function time(us) {
    if (us == null) return "–";
    if (us < 1) return digits(us * 1e3) + " ns";
    if (us < 999.5) return digits(us) + " µs";
    if (us < 999.5e3) return digits(us / 1e3) + " ms";
    return digits(us / 1e6) + " s";
  }
  const rate = (v) => (v == null ? "–" : digits(v) + "/s");
  const clock = (v) => (v == null ? "–" : v.toFixed(2) + " s");
  // percent writes the percentile at which there are so many nines.
  function percent(nines) {
    return "p" + +(100 * (1 - Math.pow(10, -nines))).toFixed(Math.max(0, Math.ceil(nines) - 1));
  }

  function axis(more) {
    return Object.assign({
      stroke: color("soft"), font: "12px system-ui, sans-serif",
      grid: { stroke: color("grid"), width: 1 }, ticks: { stroke: color("grid"), width: 1, size: 5 },
    }, more);
  }

  const yWidth = 68, xHeight = 34; // pixels for the axes; the same for all, so that the plots lie below each other
  const labelRow = 17; // pixels for a row of labels above a plot
  const labelRows = 2;

  // faultMarks shades the time in which a fault was in effect, and draws a bar until the recovery.  Above, it writes the
  // number, the name and the recovery time, as far as there is room.
  function faultMarks() {
    const dpr = () => devicePixelRatio || 1;
    // within lets paint draw each fault, but not beyond the plot.
    function within(u, paint) {
      const ctx = u.ctx, b = u.bbox;
      ctx.save();
      ctx.beginPath();
      ctx.rect(b.left, b.top, b.width, b.height);
      ctx.clip();
      for (const f of data.faults) paint(ctx, b, u.valToPos(f.at, "x", true), f);
      ctx.restore();
    }
    const bands = (u) => within(u, (ctx, b, from, f) => {
      if (f.healed == null) return;
      ctx.fillStyle = color("mark-back");
      ctx.fillRect(from, b.top, Math.max(u.valToPos(f.healed, "x", true) - from, 1), b.height);
    });
    const lines = (u) => within(u, (ctx, b, from, f) => {
      ctx.fillStyle = color("mark");
      ctx.fillRect(from - dpr() / 2, b.top, dpr(), b.height);
      for (const step of f.steps || []) markStep(u, step);
    });
    // markStep draws a dashed line where a rollout stopped a process, and the name of that process if there is room.
    function markStep(u, step) {
      const ctx = u.ctx, b = u.bbox, dash = 3 * dpr();
      const from = u.valToPos(step.at_s, "x", true);
      for (let y = b.top; y < b.top + b.height; y += 2 * dash) ctx.fillRect(from - dpr() / 2, y, dpr(), dash);
      const to = step.ready_s < 0 ? Infinity : u.valToPos(step.ready_s, "x", true);
      if (to - from < 13 * dpr()) return;
      ctx.save();
      Object.assign(ctx, { font: 11 * dpr() + "px system-ui, sans-serif", textAlign: "right", textBaseline: "top" });
      ctx.translate(from + 2 * dpr(), b.top + dash);
      ctx.rotate(-Math.PI / 2);
      ctx.fillText(step.target, 0, 0);
      ctx.restore();
    }
    const recoveries = (u) => within(u, (ctx, b, from, f) => {
      if (!f.recovery) return;
      const to = u.valToPos(f.recovery.to, "x", true);
      if (to <= from) return;
      ctx.fillStyle = color(f.recovery.failed ? "bad" : "mark");
      ctx.fillRect(from, b.top, to - from, 4 * dpr());
      ctx.fillRect(to - dpr(), b.top, 2 * dpr(), 10 * dpr());
    });
    // wordings are the ways to label a fault, the longest first.
    const outcome = (f, before) => (!f.recovery ? "" : ": " + (f.recovery.failed ? "" : before) + f.recovery.text);
    const wordings = [
      (f, n) => n + " " + f.label + outcome(f, "recovered in "),
      (f, n) => n + " " + f.label + outcome(f, ""),
      (f, n) => n + outcome(f, ""),
      (f, n) => String(n),
    ];
    // layOut places the labels of the visible faults in rows.  A label for which there is no room has the row -1.
    function layOut(u, wording) {
      const b = u.bbox, end = Array(labelRows).fill(-Infinity);
      return data.faults.flatMap((f, i) => {
        const x = u.valToPos(f.at, "x", true);
        if (x < b.left || x > b.left + b.width) return [];
        const text = wording(f, i + 1), width = u.ctx.measureText(text).width;
        const left = Math.min(x, b.left + b.width - width);
        const row = left < b.left ? -1 : end.findIndex((e) => e < left);
        if (row >= 0) end[row] = left + width + 8 * dpr();
        return [{ text, left, row, failed: f.recovery?.failed }];
      });
    }
    function labels(u) {
      const ctx = u.ctx;
      ctx.save();
      Object.assign(ctx, { font: 12 * dpr() + "px system-ui, sans-serif", textAlign: "left", textBaseline: "middle" });
      const layouts = wordings.map((wording) => layOut(u, wording));
      for (const l of layouts.find((all) => all.every((l) => l.row >= 0)) || layouts.at(-1)) {
        ctx.fillStyle = color(l.failed ? "bad" : "mark");
        if (l.row >= 0) ctx.fillText(l.text, l.left, u.bbox.top - (l.row + 0.5) * labelRow * dpr() - 2 * dpr());
      }
      ctx.restore();
    }
    return { hooks: { drawClear: bands, drawAxes: lines, draw: [recoveries, labels] } };
  }

  function draw(id, height, options, columns) {
    const place = document.getElementById(id);
    if (!place) return; // the page omits a plot without data
    place.textContent = "";
    if (columns[0].length < 2) {
      const p = document.createElement("p");
      p.className = "empty";
      p.textContent = columns[0].length ? "There is only one data point: see the table." : "Nothing was measured.";
      place.append(p);
      return;
    }
    const width = root.classList.contains("paper") ? paperWidth : place.clientWidth;
    charts.push({ place, chart: new uPlot(Object.assign({ width, height }, options), columns, place) });
  }

  function line(label, stroke, value, more) {
    return Object.assign({ label, stroke, width: 1.75, value: (u, v) => value(v), points: { show: false } }, more);
  }

  // wholeRun lets a plot that is not zoomed begin and end with the run, not with the middle of its first and last interval.
  function wholeRun(u, min, max) {
    const at = u.data[0];
    return min <= at[0] && max >= at[at.length - 1] ? [0, data.length] : [min, max];
  }

  // overTime are the options of a plot whose x is the time of the run; the cursors of all of these move together.
  function overTime(series, y, scale) {
    return {
      scales: { x: { time: false, range: wholeRun }, y: scale },
      cursor: { sync: { key: "time" }, drag: { x: true, y: false } },
      padding: [data.faults.length ? labelRows * labelRow + 6 : 10, 14, 0, 0],
      axes: [axis({ values: (u, vs) => vs.map((v) => +v.toFixed(3) + " s"), space: 60, size: xHeight }), axis(y)],
      plugins: [faultMarks()],
      series: [{ label: "at", value: (u, v) => clock(v) }, ...series],
    };
  }

  function throughput() {
    const s = data.series, columns = [s.at], series = [];
    const add = (values, l) => { columns.push(values); series.push(l); };
    if (s.asked.some((v) => v != null)) {
      add(s.asked, line("offered", color("c7"), rate, { dash: [6, 4], width: 1.25 }));
    }
    add(s.rate, line("successful", color("c1"), rate, { fill: color("c1") + "22" }));
    add(s.failed, line("failed", color("c2"), rate, { fill: color("c2") + "44" }));
    // Longer numbers than 99,999 have no room.
    const unit = (top) => (top >= 1e6 ? [1e6, "M"] : top >= 1e5 ? [1e3, "k"] : [1, ""]);
    const y = { size: yWidth, values: (u, vs) => {
      const [size, letter] = unit(vs[vs.length - 1]);
      return vs.map((v) => (v / size).toLocaleString("en") + letter + "/s");
    } };
    draw("throughput", 300, overTime(series, y, { range: (u, min, max) => [0, Math.max(max * 1.08, 1)] }), columns);
  }

  // failures draws a bar for each interval with failed calls.  However many calls there were, and however many failed at other times, one
  // that failed has a bar of some pixels.
  function failures() {
    const s = data.series;
    const bars = line("failed calls", color("c2"), null, {
      fill: color("c2"), width: 0, paths: uPlot.paths.bars({ size: [1, Infinity, 4] }),
      value: (u, v, series, at) => (at == null ? "–" : (v || 0).toLocaleString("en")),
    });
    const scale = { distr: 3, range: (u, min, max) => [0.3, Math.max(10, max * 1.5 || 0)] };
    const powers = [];
    for (let n = 1; n <= 1e12; n *= 10) powers.push(n);
    const y = {
      size: yWidth, filter: (u, splits) => splits, splits: (u) => powers.filter((n) => n <= u.scales.y.max),
      values: (u, vs) => vs.map((v) => v.toLocaleString("en")),
    };
    draw("failures", 180, overTime([bars], y, scale), [s.fails_at, s.fails]);
  }

  // markLonePoints gives a line a dot for each value between two gaps, which a line cannot show.  A rare task has such
  // values.  null is a gap, and undefined is a time at which only other lines have a point.
  function markLonePoints(l, values) {
    const own = [...values.keys()].filter((i) => values[i] !== undefined);
    const alone = own.filter((i, n) => values[i] != null && values[own[n - 1]] == null && values[own[n + 1]] == null);
    l.points = { show: false, filter: () => alone, size: 4, fill: l.stroke };
  }

  function latency() {
    const s = data.series;
    const series = [
      line("max", color("c7"), time, { width: 1 }),
      line("p99.9", color("c4"), time),
      line("p99", color("c2"), time),
      line("p50", color("c1"), time, { width: 2.25 }),
    ];
    for (const l of series) markLonePoints(l, s.p50);
    const measured = s.p50.some((v) => v != null);
    const columns = measured ? [s.at, s.max, s.p999, s.p99, s.p50] : [[]];
    draw("latency", 320, overTime(series, timeAxis(), logarithmic), columns);
  }

  // latencyByWork draws the p50 of each workload, since a slow one hides the others in the latency of all.
  function latencyByWork() {
    const section = document.getElementById("works-section");
    if (!section) return;
    section.hidden = data !== whole;
    if (section.hidden) return;
    const tables = whole.works.map((w) => [w.series.at, w.series.p50]);
    const expandGaps = 2; // without this mode of uPlot.join, a line would be drawn at the other lines' points within its gap
    const columns = uPlot.join(tables, tables.map(() => [expandGaps, expandGaps]));
    const series = whole.works.map((w, i) => {
      const l = line(w.name, color("c" + (i % hues + 1)), time, {
        dash: dashes[Math.floor(i / hues) % dashes.length],
        show: i < hues, // the others on a click
      });
      markLonePoints(l, columns[i + 1]);
      return l;
    });
    const options = overTime(series, timeAxis(), logarithmic);
    options.cursor.dataIdx = nearestOwnPoint;
    draw("works", 320, options, columns);
  }

  // nearestOwnPoint returns the point of a line that the legend shows.  Each workload has its points at times of its own.
  function nearestOwnPoint(u, series, index) {
    const at = u.data[0], values = u.data[series];
    let before = index, after = index;
    while (before >= 0 && values[before] === undefined) before--;
    while (after < at.length && values[after] === undefined) after++;
    if (before < 0) return Math.min(after, at.length - 1);
    if (after === at.length) return before;
    return at[index] - at[before] <= at[after] - at[index] ? before : after;
  }

  const logarithmic = {
    distr: 3,
    // A decade at least, so that there are ticks to read.
    range: (u, min, max) => {
      if (!(min > 0)) return [1, 1000];
      const low = Math.pow(10, Math.floor(Math.log10(min) * 2) / 2), high = Math.pow(10, Math.ceil(Math.log10(max) * 2) / 2);
      return [low, Math.max(high, low * 10)];
    },
  };

  // timeAxis has a line for 1 to 9 of each decade, and a text at some of them.
  function timeAxis() {
    const decades = (u) => Math.log10(u.scales.y.max / u.scales.y.min);
    return {
      size: yWidth,
      filter: (u, splits) => splits,
      splits: (u) => {
        const { min, max } = u.scales.y, splits = [];
        for (let decade = Math.pow(10, Math.floor(Math.log10(min))); decade <= max; decade *= 10) {
          for (let n = 1; n < 10; n++) if (n * decade >= min * 0.999 && n * decade <= max * 1.001) splits.push(n * decade);
        }
        return splits;
      },
      values: (u, splits) => splits.map((v) => {
        const first = Math.round(v / Math.pow(10, Math.floor(Math.log10(v * 1.001))));
        return first === 1 || (decades(u) <= 3 && (first === 2 || first === 5)) ? time(v) : "";
      }),
    };
  }

  function percentiles() {
    let phases = 0, baselines = 0;
    const series = data.curves.map((c, i) => {
      const n = c.baseline ? baselines++ : phases++;
      return line(c.name, color("c" + (i % hues + 1)), time, {
        dash: c.baseline ? [8, 5] : dashes[Math.floor(n / hues) % dashes.length],
        show: c.baseline || n < hues, // the others on a click
        spanGaps: true,
      });
    });
    const ticks = [Math.log10(2)];
    for (let n = 1; n <= 7; n++) ticks.push(n);
    const columns = data.curves.length ? [data.nines, ...data.curves.map((c) => c.y)] : [[]];
    draw("percentiles", 340, {
      scales: { x: { time: false }, y: logarithmic },
      cursor: { drag: { x: true, y: false } },
      padding: [10, 22, 0, 0],
      axes: [
        axis({ size: xHeight, splits: (u) => ticks.filter((n) => n >= u.scales.x.min && n <= u.scales.x.max), values: (u, vs) => vs.map(percent) }),
        axis(timeAxis()),
      ],
      series: [{ label: "percentile", value: (u, v) => (v == null ? "–" : percent(v)) }, ...series],
    }, columns);
  }

  // capacity plots the goodput, and p99 and p50, against the offered rate, in one colour for each search.
  function capacity() {
    const rates = [...new Set(data.searches.flatMap((s) => s.trials.map((t) => t.rate)))].sort((a, b) => a - b);
    const hue = (i) => color("c" + (i + 1));
    const median = (vs) => (vs.length ? (vs[(vs.length - 1) >> 1] + vs[vs.length >> 1]) / 2 : null);
    const goodput = { columns: [rates, rates], series: [line("offered", color("c7"), rate, { dash: [6, 4], width: 1.25, auto: false })] };
    const latency = { columns: [rates], series: [] };
    data.searches.forEach((s, i) => {
      const add = (plot, name, format, dash, value) => {
        const at = (r) => s.trials.filter((t) => t.rate === r).map(value).filter((v) => v != null);
        plot.columns.push(rates.map((r) => median(at(r).sort((a, b) => a - b))));
        plot.series.push(line(name + (s.faults.length ? " with faults" : " without faults"), hue(i), format, {
          dash, spanGaps: true, points: { show: true, size: 6, fill: hue(i) },
        }));
      };
      add(goodput, "in time", rate, [], (t) => t.goodput);
      add(latency, "p99", time, [], (t) => t.latency.p99_us || null);
      add(latency, "p50", time, [5, 4], (t) => t.latency.p50_us || null);
    });
    const marks = (u) => data.searches.forEach((s, i) => {
      if (!s.rate || s.limit === "unfinished") return;
      const ctx = u.ctx, dpr = devicePixelRatio || 1, x = u.valToPos(s.rate, "x", true), above = (i + 1) * labelRow * dpr;
      ctx.save();
      Object.assign(ctx, { fillStyle: hue(i), font: 12 * dpr + "px system-ui, sans-serif", textAlign: "right", textBaseline: "top" });
      ctx.fillRect(x, u.bbox.top - above, dpr, u.bbox.height + above);
      ctx.fillText(rate(s.rate), x - 4 * dpr, u.bbox.top - above);
      ctx.restore();
    });
    const byRate = (id, plot, scale, y) => draw(id, 340, {
      scales: { x: { time: false, range: (u, min, max) => [0, max * 1.03] }, y: scale },
      cursor: { drag: { x: false, y: false } },
      legend: { markers: { dash: (u, i) => (u.series[i].dash.length ? "dashed" : "solid") } },
      padding: [labelRows * labelRow + 6, 22, 0, 0],
      axes: [axis({ size: xHeight, space: 80, values: (u, vs) => vs.map(rate) }), axis(y)],
      hooks: { draw: [marks] },
      series: [{ label: "offered rate", value: (u, v) => rate(v) }, ...plot.series],
    }, plot.columns);
    byRate("goodput", goodput, { range: (u, min, max) => [0, max * 1.3 || 1] }, { size: yWidth, values: (u, vs) => vs.map(rate) });
    byRate("capacity", latency, logarithmic, timeAxis());
  }

  function drawAll() {
    for (const c of charts) c.chart.destroy();
    charts = [];
    if (data.searches) return capacity();
    if (choice) data = [whole, ...whole.works][choice.selectedIndex];
    throughput();
    failures();
    latency();
    latencyByWork();
    percentiles();
  }

  function resize() {
    if (root.classList.contains("paper")) return;
    for (const c of charts) {
      const width = c.place.clientWidth;
      if (width && width !== c.chart.width) c.chart.setSize({ width, height: c.chart.height });
    }
  }

  function paper(on) {
    root.classList.toggle("paper", on);
    drawAll();
  }

  drawAll();
  if (choice) choice.addEventListener("change", drawAll);
  new ResizeObserver(resize).observe(document.querySelector("main"));
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", drawAll);
  addEventListener("beforeprint", () => paper(true));
  addEventListener("afterprint", () => paper(false));
})();

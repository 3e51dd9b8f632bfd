#!/usr/bin/env node
// Usage: dashboards.mjs FILE
// Draws the dashboards of etc/grafana from the data that tests/lab/clusterlab/dashboards.py wrote
// to FILE. It uses uPlot, as Grafana does, and saves the results with picture().
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { openBrowser, picture } from "./browser.mjs";

const ROW = 38; // pixels per unit of panel height, as in Grafana
const WIDTH = 1400;
const STYLE = `
  body { margin: 12px; background: #f4f5f5; color: #24292e; font: 13px Inter, sans-serif; }
  h1 { font-size: 18px; font-weight: 500; margin: 0 0 12px; }
  main { display: grid; grid: auto-flow ${ROW}px / repeat(24, 1fr); gap: 8px; }
  section { background: #fff; border: 1px solid #e0e1e3; border-radius: 2px; padding: 8px;
            overflow: hidden; display: flex; flex-direction: column; }
  h2 { font-size: 13px; font-weight: 500; margin: 0 0 6px; }
  .stat { font-size: 28px; margin: auto; }
  .row { display: flex; align-items: center; gap: 8px; margin: 3px 0; flex: 1; }
  .row > span { width: 130px; overflow: hidden; text-overflow: ellipsis; white-space: nowrap; }
  .bar { flex: 1; height: 85%; background: #eceded; position: relative; }
  .bar i { position: absolute; top: 0; bottom: 0; }
  .u-legend { font-size: 12px; text-align: left; }
  .u-legend th { font-weight: 400; }`;

// This function runs in the browser.
function draw(dashboard) {
  const COLOURS = { green: "#56a64b", blue: "#3274d9", orange: "#ff780a", red: "#e02f44",
    "dark-red": "#ad0317", yellow: "#f2cc0c" };
  const PALETTE = ["#56a64b", "#f2cc0c", "#3274d9", "#ff780a", "#e02f44", "#0a437c", "#a352cc",
    "#6ed0e0", "#890f02", "#705da0", "#629e51", "#e5ac0e"];
  const scaled = (value, steps, names) => {
    let at = 0;
    while (at + 1 < names.length && value >= steps) [value, at] = [value / steps, at + 1];
    return `${value >= 10 ? Math.round(value) : Math.round(value * 10) / 10} ${names[at]}`;
  };
  const formatValue = (value, unit) => {
    if (value === null || value === undefined) return "";
    if (unit === "percentunit") return `${Math.round(value * 100)} %`;
    if (unit === "bytes") return scaled(value, 1024, ["B", "KiB", "MiB", "GiB", "TiB"]);
    if (unit === "s" && value < 1) return scaled(value * 1e6, 1000, ["µs", "ms"]);
    if (unit === "s") return `${Math.round(value * 10) / 10} s`;
    if (unit === "dateTimeFromNow") return `${Math.round(dashboard.end - value / 1000)} s ago`;
    return String(Math.round(value * 100) / 100);
  };
  const add = (parent, kind, text = "", className = "") => {
    const element = document.createElement(kind);
    element.textContent = text;
    element.className = className;
    return parent.appendChild(element);
  };
  const last = (series) => series.points.at(-1)[1];
  const thresholdColour = (value, { steps }) =>
    COLOURS[steps.findLast((step) => step.value === null || value >= step.value).color];
  const part = (at) => `${100 * (at - dashboard.begin) / (dashboard.end - dashboard.begin)}%`;

  const kinds = {
    stat: (panel, box, defaults) => {
      const text = panel.series.map((series) =>
        `${formatValue(last(series), defaults.unit)} ${series.name}`.trim()).join(", ");
      const mapped = defaults.mappings?.[0]?.options?.[text]?.text;
      const colour = thresholdColour(Math.max(...panel.series.map(last)), defaults.thresholds);
      add(box, "div", mapped ?? (text || "–"), "stat").style.color = colour;
    },
    bargauge: (panel, box, defaults) => {
      const maximum = defaults.unit === "percentunit" ? 1 : Math.max(...panel.series.map(last));
      for (const series of panel.series) {
        const row = add(box, "div", "", "row");
        add(row, "span", series.name);
        const bar = add(add(row, "div", "", "bar"), "i");
        bar.style.cssText = `left: 0; width: ${100 * last(series) / maximum}%;
          background: ${thresholdColour(last(series), defaults.thresholds)}`;
        add(row, "span", formatValue(last(series), defaults.unit)).style.width = "60px";
      }
    },
    "state-timeline": (panel, box, defaults) => {
      const states = defaults.mappings[0].options;
      for (const name of [...new Set(panel.series.map((series) => series.name))].sort()) {
        const row = add(box, "div", "", "row");
        add(row, "span", name);
        const bar = add(row, "div", "", "bar");
        for (const series of panel.series.filter((one) => one.name === name)) {
          for (const [at, value] of series.points) {
            const piece = add(bar, "i");
            const colour = COLOURS[states[value]?.color] ?? states[value]?.color;
            piece.style.cssText = `left: ${part(at)}; width: ${part(dashboard.begin + 1.2)};
              background: ${colour}`;
          }
        }
      }
    },
    timeseries: (panel, box, defaults) => {
      const times = [...new Set(panel.series.flatMap(({ points }) => points.map(([at]) => at)))]
        .sort((a, b) => a - b);
      const values = panel.series.map(({ points }) => {
        const known = new Map(points);
        return times.map((at) => known.get(at) ?? null);
      });
      const lines = panel.series.map(({ name }, i) => ({ label: name, width: 1.5,
        stroke: PALETTE[i % PALETTE.length], fill: `${PALETTE[i % PALETTE.length]}14`,
        points: { show: false } }));
      const clock = (at) => new Date(at * 1000).toISOString().slice(11, 19);
      new uPlot({ width: box.clientWidth - 16, height: box.clientHeight - 80,
        legend: { live: false },
        scales: { y: { range: (u, low, high) => [0, high > 0 ? high * 1.1 : 1] } },
        axes: [{ size: 30, values: (u, ticks) => ticks.map(clock) },
          { size: 64, values: (u, ticks) => ticks.map((y) => formatValue(y, defaults.unit)) }],
        series: [{}, ...lines] }, [times, ...values], box);
    },
  };
  document.body.replaceChildren();
  add(document.body, "h1", dashboard.title);
  const main = add(document.body, "main");
  for (const panel of dashboard.panels) {
    const { x, y, w, h } = panel.gridPos;
    const box = add(main, "section");
    box.style.gridArea = `${y + 1} / ${x + 1} / span ${h} / span ${w}`;
    add(box, "h2", panel.title);
    kinds[panel.type](panel, box, panel.fieldConfig.defaults);
  }
}

const library = createRequire(import.meta.url).resolve("uplot").replace(/[^/]*$/, "");
const browser = await openBrowser();
try {
  const page = await browser.newPage({ viewport: { width: WIDTH, height: 100 } });
  await page.addStyleTag({ path: `${library}uPlot.min.css` });
  await page.addStyleTag({ content: STYLE });
  await page.addScriptTag({ path: `${library}uPlot.iife.min.js` });
  for (const dashboard of JSON.parse(readFileSync(process.argv[2], "utf8"))) {
    const rows = Math.max(...dashboard.panels.map(({ gridPos }) => gridPos.y + gridPos.h));
    await page.setViewportSize({ width: WIDTH, height: 70 + rows * (ROW + 8) });
    await page.evaluate(draw, dashboard);
    await picture(page, `dashboard-${dashboard.name}`);
  }
} finally {
  await browser.close();
}

#!/usr/bin/env node
// Validates the dashboards in etc/grafana against @grafana/schema, and checks that the validation
// rejects dashboards with injected mistakes.
//
// The package has the schema only as TypeScript types. Each dashboard therefore becomes a module of
// typed constants, and the compiler reports missing keys, unknown keys and wrong values. The schema
// does not cover units, colour names or the Prometheus keys of a query.
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import ts from "typescript";

const HERE = fileURLToPath(new URL(".", import.meta.url));
const DASHBOARDS = `${HERE}../../etc/grafana`;
const PLUGINS = { bargauge: "BarGauge", stat: "Stat", "state-timeline": "StateTimeline",
  timeseries: "TimeSeries" };
const PRELUDE = `import type { Dashboard, DataQuery } from "@grafana/schema";
// JSON has the values of an enum in place of its members.
type Json<T> = T extends string ? \`\${T}\` : T extends object ? { [K in keyof T]: Json<T[K]> } : T;
`;

// Each function damages the overview dashboard. `graph` is one of its time series panels.
const MISTAKES = {
  "a missing key": (dashboard) => delete dashboard.schemaVersion,
  "an unknown key": (dashboard) => dashboard.refersh = "10s",
  "an unknown variable type": (dashboard) => dashboard.templating.list[0].type = "source",
  "an unknown number in an enum": (dashboard) => dashboard.templating.list[0].refresh = 9,
  "an unknown panel type": (_, graph) => graph.type = "lines",
  "an unknown panel key": (_, graph) => graph.titel = "VMs",
  "a wrong type": (_, graph) => graph.gridPos.w = "12",
  "an unknown colour mode": (_, graph) => graph.fieldConfig.defaults.color.mode = "rainbow",
  "an option of another panel type": (_, graph) => graph.options.mergeValues = true,
  "an unknown option value": (_, graph) => graph.options.legend.placement = "middle",
  "an unknown custom key": (_, graph) => graph.fieldConfig.defaults.custom.lineWith = 1,
  "a query without an id": (_, graph) => delete graph.targets[0].refId,
};

// Returns the TypeScript module that compiles only if the dashboard is valid. The type Dashboard
// accepts any options and queries, so these get constants of their own.
function moduleOf(dashboard) {
  const constants = [["Dashboard", dashboard]];
  for (const { type, options, fieldConfig, targets } of dashboard.panels) {
    const plugin = `import("@grafana/schema/dist/esm/raw/composable/${type.replace("-", "")}` +
      `/panelcfg/x/${PLUGINS[type]}PanelCfg_types.gen")`;
    constants.push([`${plugin}.Options`, options],
      ["(DataQuery & Record<string, unknown>)[]", targets]);
    const { custom } = fieldConfig.defaults;
    if (custom) constants.push([`${plugin}.FieldConfig`, custom]);
  }
  return PRELUDE + constants.map(([type, value], number) =>
    `const part${number}: Json<${type}> = ${JSON.stringify(value, null, 1)};\n`).join("");
}

// Takes a map from names to dashboards, and returns a map from these names to their problems.
function validate(dashboards) {
  const pathOf = (name) => `${HERE}${name}.ts`; // These files exist only in memory.
  const modules = new Map([...dashboards].map(([name, one]) => [pathOf(name), moduleOf(one)]));
  const options = { strict: true, types: [], lib: ["lib.es2020.d.ts"],
    module: ts.ModuleKind.ESNext, moduleResolution: ts.ModuleResolutionKind.Bundler };
  const host = ts.createCompilerHost(options);
  host.readFile = (path) => modules.get(path) ?? ts.sys.readFile(path);
  const program = ts.createProgram([...modules.keys()], options, host);
  const describe = ({ file, start, messageText }) =>
    `${file.text.slice(start).split("\n", 1)[0]} ` +
    ts.flattenDiagnosticMessageText(messageText, "\n");
  return new Map([...dashboards.keys()].map((name) =>
    [name, program.getSemanticDiagnostics(program.getSourceFile(pathOf(name))).map(describe)]));
}

const read = (file) => JSON.parse(readFileSync(`${DASHBOARDS}/${file}`, "utf8"));
const files = readdirSync(DASHBOARDS).filter((file) => file.endsWith(".json"));
const dashboards = new Map(files.map((file) => [file, read(file)]));
for (const [name, damage] of Object.entries(MISTAKES)) {
  const dashboard = read("overview.json");
  damage(dashboard, dashboard.panels.find(({ type }) => type === "timeseries"));
  dashboards.set(name, dashboard);
}
const problems = validate(dashboards);
const failures = [
  ...files.flatMap((file) => problems.get(file).map((problem) => `${file}: ${problem}`)),
  ...Object.keys(MISTAKES).filter((name) => problems.get(name).length === 0)
    .map((name) => `not detected: ${name}`)];
console.log(failures.join("\n") ||
  `${files.length} dashboards are valid, and each injected mistake is detected`);
process.exitCode = failures.length === 0 ? 0 : 1;

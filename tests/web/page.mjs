#!/usr/bin/env node
// Usage: page.mjs PATH-OF-web-states
// Tests the page in a real browser, with the synthetic cluster states of states.cc.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import {
  PHONE, checkLayout, inspect, openBrowser, openPage, picture, violations, whatIfCheckbox,
} from "./browser.mjs";

// Serves one state while `work(origin, server)` runs.
async function serving(state, work) {
  const server = spawn(process.argv[2], [state], { stdio: ["pipe", "pipe", "inherit"] });
  const port = await new Promise((resolve, reject) => {
    server.stdout.once("data", (output) => resolve(String(output).trim()));
    server.once("exit", (code) => reject(new Error(`web-states exited with ${code}`)));
  });
  try {
    await work(`http://127.0.0.1:${port}`, server);
  } finally {
    server.stdin.end();
  }
}

const SECTIONS = ["/", "/vms", "/nodes", "/storage", "/backups", "/sites", "/tasks", "/events"];

// web-states has no logins, so this gives the page a session and confirms it.
async function pretendLogin(page, role) {
  const login = { name: "user ada", user: "ada", role, vm_selector: {}, session: "s" };
  await page.route("**/api/v1/whoami", (route) => route.fulfill({ json: login }));
  await page.evaluate((text) => localStorage.setItem("login", text), JSON.stringify(login));
  await page.reload();
}

// Without web_actions, the page has neither actions.js nor login.js.
async function idleBehindProxy(browser) {
  await serving("healthy", async (origin) => {
    const page = await openPage(browser, origin);
    const serveEmpty = (pattern, contentType, headers) =>
      page.route(pattern, (route) => route.fulfill({ contentType, headers, body: "" }));
    await serveEmpty(/\/(actions|login)\.js$/, "text/javascript");
    await serveEmpty("**/sign-out", "text/html");
    await page.reload();
    const idleFor = (minutes) =>
      page.evaluate((ms) => localStorage.setItem("last-input", Date.now() - ms), minutes * 60_000);
    const survivesProbes = async () => {
      for (let i = 0; i < 2; i++) await page.waitForResponse("**/icon.svg");
      assert.equal(new URL(page.url()).pathname, "/");
    };
    await idleFor(31);
    await survivesProbes();
    await idleFor(29);
    await serveEmpty("**/icon.svg", "image/svg+xml", { "Clusterd-User": "ann" });
    await survivesProbes();
    await idleFor(31);
    await page.waitForURL("**/sign-out");
    await page.finish();
    console.log("an idle page without actions logs out of the proxy");
  });
}

// The overview must name the worst problem first, and fit on one screen.
async function checkOverview(browser, state, code, subjects, firstAlarm) {
  await serving(state, async (origin) => {
    const page = await openPage(browser, origin, "/", { viewport: { width: 1280, height: 800 } });
    await pretendLogin(page, "administrator");
    const summary = await page.locator("#summary").evaluate((section) => ({
      ...section.dataset,
      firstAlarm: section.querySelector(".alarms li")?.dataset.code ?? null,
    }));
    await picture(page, state === "outage" ? "web-overview" : `${state}-overview`);
    assert.deepEqual(summary, { code, subjects, firstAlarm });
    assert.ok(await page.locator(".alarms > li:visible, #problems > li").count() <= 3, state);
    assert.equal(await page.locator(".alarms li[data-code]:not(:has(.advice))").count(), 0);
    const height = await page.evaluate(() => document.documentElement.scrollHeight);
    assert.ok(height <= 800, `${state}: the overview is ${height} pixels high`);
    await checkLayout(page, state);
    await page.finish();
    console.log(`${state}: the overview fits on one screen`);
  });
}

async function checkDialogs(page, state) {
  await page.locator("#change-password").click();
  await page.locator("#login [name=new_password]").waitFor();
  await inspect(page, `${state}-password`);
  await page.keyboard.press("Escape");
  await page.evaluate(() => { setLogin(null); });
  await page.locator("#log-in").click();
  await page.locator("#login-close").waitFor();
  await inspect(page, `${state}-login`);
}

// Follows the navigation to each section, and then opens `others` and the dialogs.
async function checkEveryPage(browser, state, others) {
  await serving(state, async (origin) => {
    const page = await openPage(browser, origin);
    await pretendLogin(page, "administrator");
    for (const path of [...SECTIONS, ...others]) {
      if (SECTIONS.includes(path)) {
        await page.locator(`header nav a[href='${path}']`).click();
        await page.locator(`header nav a[href='${path}'][aria-current=page]`).waitFor();
      } else {
        assert.equal((await page.goto(origin + path)).status(), 200, path);
      }
      await page.waitForFunction(
        () => !document.querySelector("#point-list > .quiet, #decision :disabled"));
      assert.doesNotMatch(await page.locator("main").innerText(), /epoch|coordinator/i, path);
      await inspect(page, state + path.replace(/\?.*/, "").replaceAll("/", "-"));
    }
    await page.goto(origin);
    await checkDialogs(page, state);
    await page.emulateMedia({ colorScheme: "dark" });
    await page.goto(origin);
    await checkLayout(page, `${state}, dark`);
    await picture(page, `${state}-dark`);
    await page.finish();
    console.log(`${state}: every page is accessible, at desktop and phone width`);
  });
}

async function alarmGroups(browser) {
  await serving("outage", async (origin) => {
    const { alarms } = await (await fetch(`${origin}/api/v1/status`)).json();
    const page = await openPage(browser, origin);
    const entries = await page.locator(".alarms > li").evaluateAll((all) => all.map((entry) => ({
      code: entry.dataset.code,
      severity: entry.dataset.severity,
      red: entry.className === "bad",
      down: [...entry.querySelectorAll(".down a")].map(({ textContent }) => textContent),
      size: 1 + entry.querySelectorAll(".related > li").length,
    })));
    const expected = [...new Set(alarms.map(({ group }) => group))].map((number) => {
      const members = alarms.filter(({ group }) => group === number);
      const red = members.some(({ severity }) => severity === "critical");
      const { code, down } = members[0];
      return { code, severity: red ? "critical" : "warning", red, down, size: members.length };
    });
    assert.deepEqual(entries, expected);
    assert.ok(entries.some(({ red }) => !red) && entries.some(({ size }) => size > 1));
    assert.equal(await page.locator(".alarms > li:visible").count(), 3);
    assert.equal(await page.locator(".related > li:visible").count(), 0);
    const button = page.locator(".alarms > [data-code=alarm_node_fencing] > .advice .button");
    await pretendLogin(page, "operator");
    assert.ok(!await button.isVisible(), "an operator is offered confirm-dead");
    await pretendLogin(page, "administrator");
    await button.click();
    await page.locator("[data-post='/nodes/n1/confirm-dead'] [name=confirm][required]").waitFor();
    await page.finish();
    console.log("outage: each group has one entry, and confirm-dead keeps its confirmation");
  });
}

async function causeOfFailedVm(browser) {
  await serving("failed", async (origin) => {
    const { vm } = await (await fetch(`${origin}/api/v1/vms/mail/explain`)).json();
    const page = await openPage(browser, origin);
    assert.equal(await page.locator("#summary > .advice, #problems").count(), 0,
      "a banner repeats the alarm");
    const height = async () => (await page.locator("#summary .alarms").boundingBox()).height;
    const shortened = await height();
    await page.locator(".whole summary").click();
    assert.ok(await height() > shortened, "a long alarm is not shortened");
    await page.locator("#summary .down a").click();
    await page.locator("#vm [data-state=failed]").waitFor();
    assert.equal(await page.locator("#vm").getByText(vm.reason.message).count(), 1);
    await page.finish();
    console.log("failed: the cause of a failed VM is one click away from the overview");
  });
}

async function byKeyboard(browser) {
  await serving("healthy", async (origin) => {
    const page = await openPage(browser, origin, "/nodes");
    await page.evaluate(() => { globalThis.notReloaded = true; });
    await whatIfCheckbox(page, "down", "n3").focus();
    await page.keyboard.press("Space");
    await page.keyboard.press("Enter");
    await page.locator("#forecast[data-code=placed]").waitFor();
    assert.equal(new URL(page.url()).search, "?down=n3");
    await whatIfCheckbox(page, "drain", "n2").focus();
    await page.keyboard.press("Space");
    await page.keyboard.press("Enter");
    await page.waitForURL(/drain=n2/);
    assert.equal(new URL(page.url()).search, "?down=n3&drain=n2");
    await page.goBack();
    await page.waitForURL((url) => url.search === "?down=n3");
    await page.goBack();
    await page.locator("#forecast").waitFor({ state: "detached" });
    await page.locator("#what-if input:checked").waitFor({ state: "detached" });
    assert.ok(await page.evaluate(() => globalThis.notReloaded), "the page was reloaded");
    await page.finish();
    console.log("healthy: the what-if form works with the keyboard");
  });
}

async function withoutScripts(browser) {
  await serving("lost", async (origin) => {
    const page = await openPage(browser, origin, "/", { javaScriptEnabled: false });
    await page.getByRole("link", { name: "app1", exact: true }).click();
    await page.getByRole("heading", { name: "app1" }).waitFor();
    await page.locator("header a[href='/nodes']").click();
    await whatIfCheckbox(page, "down", "n4").check();
    await page.locator("#what-if button").click();
    await page.locator("#forecast").waitFor();
    await page.finish();
    console.log("lost: the page works without scripts");
  });
}

async function withoutQuorum(browser) {
  await serving("alone", async (origin) => {
    const page = await openPage(browser, origin, "/nodes?down=n3");
    assert.equal(await page.locator("main .ok").count(), 0, "an element is shown as healthy");
    assert.equal(await page.locator("#node-n1").getAttribute("data-state"), "unknown");
    assert.equal(await page.locator("#reserve").count(), 0);
    assert.equal(await page.locator("#what-if [data-code=request_node_unavailable]").count(), 1);
    await page.locator("#live.on").waitFor({ state: "attached" });
    const label = (live) => getComputedStyle(live, "::before").content;
    assert.equal(await page.locator("#live").evaluate(label), "none");
    assert.deepEqual(await violations(page), []);
    await picture(page, "alone-light");
    for (const path of ["/", "/vms", "/storage", "/nodes/n1", "/nodes/n2", "/vms/db2"]) {
      await page.goto(origin + path);
      assert.equal(await page.locator("#cluster, #summary").getAttribute("data-code"), "no_quorum");
      assert.equal(await page.locator("main .ok").count(), 0, `${path} shows a healthy part`);
    }
    assert.equal(await page.locator("#vm .state").getAttribute("data-state"), "unknown");
    await page.finish();
    console.log("alone: without quorum no node or VM is shown as healthy");
  });
  await serving("alone-in-outage", async (origin) => {
    const page = await openPage(browser, origin);
    const sections = await page.locator("header nav a:not([href^='/runbooks'])")
      .evaluateAll((links) => links.map((link) => link.pathname));
    for (const path of [...sections, "/vms/db3", "/vms/shop1", "/nodes/n1"]) {
      await page.goto(origin + path);
      assert.ok(await page.locator("#outdated").isVisible(), `${path} is not marked`);
      assert.equal(await page.locator("main [data-code^=alarm_]").count(), 0, path);
      await checkLayout(page, path);
      await picture(page, `outdated${path.replaceAll("/", "-")}`, { fullPage: true });
    }
    await page.finish();
    console.log("alone: every page is marked as outdated, and has no alarm about the cluster");
  });
}

async function backups(browser) {
  await serving("backups", async (origin) => {
    const page = await openPage(browser, origin, "/backups");
    const cell = (vm, kind) => page.locator(`#backup-${vm} [data-kind=${kind}]`);
    const rows = await page.locator("[id^=backup-]").evaluateAll((all) => all.map(({ id }) => id));
    assert.deepEqual(rows.slice(0, 2), ["backup-db1", "backup-web2"], "worst first");
    assert.equal(await page.locator("#backup-db1 [data-code=backup_never_succeeded]").count(), 1);
    assert.equal(await cell("web2", "backup").getAttribute("data-state"), "overdue");
    assert.equal(await cell("web1", "test").getAttribute("class"), "ok");
    assert.equal(await cell("app2", "backup").getAttribute("class"), "warn");
    assert.equal(await cell("app1", "test").getAttribute("class"), "warn");
    assert.equal(await page.locator("#backups [data-code=no_policy] a").count(), 3);
    await picture(page, "web-backups");
    await page.goto(origin);
    assert.equal(await page.locator("#glance-backups .shape.bad").count(), 1);
    await page.goto(`${origin}/tasks`);
    assert.equal(await page.locator("#tasks [data-task] rect[width='37%']").count(), 1);
    await page.finish();
    console.log("backups: late backups come first, and an incomplete test is not a pass");
  });
}

async function standby(browser) {
  await serving("standby", async (origin) => {
    const page = await openPage(browser, origin, "/sites");
    const rows = await page.locator("[id^=replica-]").evaluateAll((all) => all.map(({ id }) => id));
    assert.deepEqual(rows, ["replica-shop2", "replica-orders", "replica-shop1"], "worst first");
    assert.equal(await page.locator("#plan-shop").getAttribute("data-state"), "late");
    assert.equal(await page.locator("#plan-shop [data-code=replica_cycle_failed]").count(), 1);
    assert.equal(await page.locator("#plan-shop [data-test=ok]").count(), 1);
    await picture(page, "web-sites");
    await page.finish();
    console.log("standby: a late replica comes first, with its cause");
  });
}

async function quorumLimit(browser) {
  await serving("healthy", async (origin) => {
    const page = await openPage(browser, origin, "/nodes?down=n1&down=n4");
    assert.equal(await page.locator("#forecast h3 .shape.bad").count(), 1);
    assert.equal(await page.locator("#forecast [data-limit=quorum]").count(), 1);
    await page.finish();
    console.log("healthy: what-if does not recover the loss of two nodes of four");
  });
}

async function detectionTime(browser) {
  await serving("large", async (origin) => {
    const page = await openPage(browser, origin, "/events");
    const headline = await page.locator("#failovers h3").innerText();
    // states.cc: detection takes 2.2 s, and the last guest answers 20.3 s after the new ring.
    assert.deepEqual(headline.match(/[\d.]+(?= s\b)/g).map(Number), [22.5, 2.2], headline);
    await page.setViewportSize(PHONE);
    await checkLayout(page, "large, narrow");
    await page.finish();
    console.log("large: the failover headline includes the detection time");
  });
}

// Opens `path` at desktop and phone width, and expects each of `selectors` once.
async function checkDetails(browser, state, path, selectors) {
  await serving(state, async (origin) => {
    const page = await openPage(browser, origin, path);
    for (const selector of selectors) {
      await page.locator(selector).waitFor({ state: "attached" }); // fails for several
    }
    await inspect(page, state + path.replace(/\?.*/, "").replaceAll("/", "-"));
    await page.finish();
    console.log(`${state}: ${path} is complete and accessible`);
  });
}

async function vmTable(browser) {
  await serving("large", async (origin) => {
    const page = await openPage(browser, origin, "/vms");
    assert.ok(!await page.locator("#select-all").isVisible(), "a selection needs no login");
    await pretendLogin(page, "operator");
    await page.evaluate(() => { globalThis.notReloaded = true; });
    const first = (selector) => page.locator(`#vms tbody tr:first-child${selector}`).waitFor();
    await first(".bad");
    assert.equal(await page.locator("#vms").getAttribute("data-matches"), "10000");
    assert.equal(await page.locator("#vms tbody tr").count(), 100);
    await picture(page, "large-vms-light");
    await page.locator("th.name a").focus();
    await page.keyboard.press("Enter");
    await first("#vm-app1");
    await page.locator("#next").click();
    await first("#vm-app101");
    await page.locator("input[name=name]").fill("db333");
    await page.keyboard.press("Enter");
    await first("#vm-db333");
    await page.locator("th.name a").click();
    await first("#vm-db3333");
    assert.ok(await page.evaluate(() => globalThis.notReloaded), "the page was reloaded");

    await page.goto(`${origin}/vms?sort=name&page=100`);
    assert.ok(await page.locator("#selection [value=stop]").isDisabled());
    await page.locator("#select-all").check();
    await page.locator("#vm-web3334 input").uncheck();
    await page.evaluate(() => refresh()); // a live update keeps the selection
    await page.locator("#previous").click(); // and so does paging
    await first("#vm-web3135");
    assert.equal(await page.locator("#vms [name=vm]:checked").count(), 0);
    await page.locator("#selection [value=stop]").click();
    await page.locator("#batch").waitFor();
    const paths = await page.locator("#batch [data-code=planned]")
      .evaluateAll((all) => all.map(({ dataset }) => dataset.path));
    assert.deepEqual(paths, Array.from({ length: 99 }, (_, i) => `/vms/web${3235 + i}/stop`));
    await page.finish();
    console.log("large: the table of 10,000 VMs can be sorted, paged, filtered and selected");
  });
}

async function labelFilter(browser) {
  await serving("healthy", async (origin) => {
    const page = await openPage(browser, origin, "/vms/db2");
    const shows = async (...names) => {
      await page.locator(`#vms[data-matches='${names.length}']`).waitFor({ state: "attached" });
      assert.deepEqual(await page.locator("#vms tbody th").allInnerTexts(), names);
    };
    const filter = async (selector) => {
      await page.locator("input[name=selector]").fill(selector);
      await page.keyboard.press("Enter");
    };
    await page.locator("#labels").getByRole("link", { name: "team=shop" }).click();
    await shows("db2", "web1");
    await page.goto(`${origin}/vms`);
    await filter("team=shop,profile!=database");
    await shows("web1");
    await page.goto(`${origin}/vms?selector=taem%3Dshop`);
    await page.locator("#selector-error[data-code=ctl_selector_unknown_label]").waitFor();
    await shows();
    await page.goto(`${origin}/vms?name=%20DB2%20&state=Running`);
    await shows("db2");
    assert.equal(await page.locator("select[name=state]").inputValue(), "running");
    await page.goto(`${origin}/events?hours=0&history_vm=%20DB2%20`);
    assert.equal(await page.locator("[name=history_vm]").inputValue(), "db2");
    await page.finish();
    console.log("healthy: the table of VMs can be filtered by labels, and by a name in any case");
  });
}

async function offeredActions(browser) {
  const offered = (page) => page.locator("[id^='action/']:visible")
    .evaluateAll((all) => all.map(({ id }) => id.split("/").at(-1)));
  await serving("healthy", async (origin) => {
    const page = await openPage(browser, origin, "/vms/web1");
    await pretendLogin(page, "reader");
    await page.locator("html[data-role=reader]").waitFor();
    assert.deepEqual(await offered(page), []);
    await pretendLogin(page, "operator");
    await page.locator(".refusals summary").click();
    // It has `migration: never`, no disk and no backup policy.
    assert.deepEqual(await offered(page), ["console", "restart", "stop", "power-off"]);
    await page.locator("[data-refusal=migrate_no_target]").waitFor();
    await page.goto(`${origin}/confirm/vms/web1/migrate`);
    await page.locator("#refusal").waitFor();
    assert.ok(!await page.locator("#confirm .primary").isVisible());
    await page.finish();
  });
  await serving("alone", async (origin) => {
    const page = await openPage(browser, origin);
    for (const path of ["/vms", "/vms/db2", "/nodes/n1"]) {
      await page.goto(origin + path);
      assert.equal(await page.locator("[id^='action/'], #selection").count(), 0, path);
    }
    await page.finish();
    console.log("a page offers only the actions that would be accepted");
  });
}

async function runbookLink(browser) {
  await serving("lost", async (origin) => {
    const page = await openPage(browser, origin);
    const advice = page.locator("[data-code=alarm_node_fencing] > .advice");
    assert.equal(await advice.locator("code").innerText(), "clusterctl node confirm-dead n1");
    await advice.locator("a[href^='/runbooks/']").click();
    await page.locator("h2#clusterdfencingstalled:focus").waitFor();
    await page.finish();
    console.log("lost: the alarm shows its command, and the node serves its runbook");
  });
}

// A stopped process keeps its connections open, like a host that has lost power.
async function silentNode(browser) {
  await serving("healthy", async (origin, server) => {
    const named = origin.replace("127.0.0.1", "n2");
    const context = await browser.newContext({ viewport: PHONE });
    const tunnel = await context.newPage();
    await tunnel.goto(`${origin}/vms`);
    const direct = await context.newPage();
    await direct.goto(`${named}/vms?sort=node`);
    const connected = () => Promise.all(
      [tunnel, direct].map((page) => page.locator("#live.on").waitFor({ state: "attached" })));
    await connected();
    server.kill("SIGSTOP");
    try {
      assert.match(await tunnel.locator("#offline code").innerText(), /^ssh -L .* n1$/);
      await direct.locator("#offline a").first().waitFor();
      const links = await direct.locator("#offline a")
        .evaluateAll((all) => all.map(({ href }) => href));
      assert.deepEqual(links,
        ["n1", "n3", "n4"].map((node) => direct.url().replace("//n2", `//${node}`)));
      await picture(direct, "disconnected-narrow");
    } finally {
      server.kill("SIGCONT");
    }
    await connected();
    assert.equal(await direct.locator("#offline *").count(), 0);
    // The server rejects most requests from another site, but must accept a link from one.
    const other = origin.replace("127.0.0.1", "n1");
    await tunnel.evaluate((address) => { location.href = address; }, `${other}/vms`);
    await tunnel.waitForURL(`${other}/vms`);
    await tunnel.locator("#vms").waitFor();
    await context.close();
    console.log("healthy: the page offers the other nodes while its own is silent, and reconnects");
  });
}

async function loadGraphs(browser) {
  await serving("healthy", async (origin) => {
    const page = await openPage(browser, origin, "/vms/db2");
    const load = await (await fetch(`${origin}/api/v1/vms/db2/load`)).json();
    const drawn = () => page.locator("#load canvas").nth(3).waitFor();
    const notes = () => page.locator("#load p")
      .evaluateAll((all) => all.map((one) => one.dataset.code));
    const checkCaptions = async () => {
      const lines = await page.locator("#load li")
        .evaluateAll((all) => all.map((one) => ({ ...one.dataset })));
      assert.equal(lines.length, 6);
      for (const { key, current, peak } of lines) {
        assert.deepEqual([Number(current), Number(peak)], [load[key].at(-1), load[key][30]], key);
      }
    };
    await drawn();
    await checkCaptions();
    assert.deepEqual(await notes(), ["legend", "load_node_absent"]);
    // Whether each graph has a blue line before the gap, and in it.
    const painted = await page.locator("#load canvas").evaluateAll((all) => all.map((canvas) => {
      const points = Chart.getChart(canvas).getDatasetMeta(0).data;
      return [50, 65].map((step) => canvas.getContext("2d")
        .getImageData(points[step].x - 2, 0, 4, canvas.height).data
        .some((red, i, pixels) => i % 4 === 0 && pixels[i + 3] > 128 && pixels[i + 2] - red > 100));
    }));
    assert.deepEqual(painted, Array(4).fill([true, false]));
    await inspect(page, "load");
    const { y, height } = await page.locator("#load").boundingBox();
    const clip = { x: 40, y, width: 1200, height };
    await picture(page, "web-load", { fullPage: true, clip });
    const lineColor = () => Object.values(Chart.instances)[0].data.datasets[0].borderColor;
    const light = await page.evaluate(lineColor);
    await page.emulateMedia({ colorScheme: "dark" });
    await page.waitForFunction(
      (old) => Object.values(Chart.instances)[0].data.datasets[0].borderColor !== old, light);
    await inspect(page, "load-dark");

    await page.goto(`${origin}/nodes/n1`);
    await drawn();
    assert.deepEqual(await notes(), ["legend"]);
    const ended = { ...load, cpus: load.cpus.map((value, step) => (step < 100 ? value : null)) };
    await page.route("**/load", (route) => route.fulfill({ json: ended }));
    await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
    await page.locator("#load [data-key=cpus][data-current=''][data-peak='1']").waitFor();
    await page.route("**/load", (route) => route.abort());
    await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
    await page.locator("#load [data-code=no_response]").waitFor();
    assert.equal(await page.locator("#load figure").count(), 0, "outdated graphs are shown");

    await page.unroute("**/load");
    await page.route("**/chart.min.js", (route) => route.fulfill({ status: 404 }));
    await page.goto(`${origin}/vms/db2`);
    await page.locator("#load [data-code=library_missing]").waitFor();
    await checkCaptions();
    await picture(page, "load-without-library");
    await page.finish(/status of 404|ERR_FAILED|willReadFrequently/);
    console.log("healthy: the graphs show gaps, and their values also without the library");
  });
}

async function firstPaint(browser) {
  await serving("large", async (origin) => {
    const page = await openPage(browser, origin);
    const time = await page.evaluate(async () => {
      const paint = () => performance.getEntriesByName("first-contentful-paint")[0];
      while (!paint()) await new Promise(requestAnimationFrame);
      return paint().startTime;
    });
    await picture(page, "large-light");
    await page.finish();
    console.log(`large: 10,000 VMs, first paint after ${Math.round(time)} ms`);
  });
}

const browser = await openBrowser();
try {
  await checkDetails(browser, "healthy", "/vms/db2",
    ["#disks div:has-text('rbd:vms/db2')", "#addresses div:has-text('192.0.2.17')",
      "#checks [data-kind=tcp]", "#addresses [data-mac='52:54:00:12:34:56']",
      "#labels a:has-text('profile=database')"]);
  await checkDetails(browser, "guest", "/vms/db2",
    ["#addresses div:has-text('2001:db8::17')", "#vm-load:has-text('1.25')",
      "#checks [data-kind=guest_agent][data-result=passing]",
      "#checks [data-kind=tcp][data-result=failing]:has-text('<b>')"]);
  await checkDetails(browser, "guest", "/vms", ["#vm-db2:has-text('192.0.2.17')"]);
  await checkDetails(browser, "backups", "/vms/web2",
    ["#vm [data-code=backup_overdue] .advice", "#backup [data-kind=backup][data-state=overdue]"]);
  await checkDetails(browser, "standby", "/vms/shop2", ["#replica [data-state=late]"]);
  await checkDetails(browser, "mirrors", "/vms/db1",
    ["#vm [data-code=alarm_mirror_degraded] .advice", "#mirrors [data-state=degraded]"]);
  await checkDetails(browser, "pairs", "/vms/web1",
    ["#fault-tolerance[data-state=protected]:has-text('231'):has-text('45%')"]);
  await checkDetails(browser, "pairs", "/vms/db1",
    ["#fault-tolerance[data-state=unprotected]", "#vm [data-code=alarm_vm_not_fault_tolerant]"]);
  await checkDetails(browser, "lost", "/nodes/n1",
    ["#node [data-code=alarm_node_fencing]", "[data-device=bmc-n1]"]);
  await checkDetails(browser, "duplicate", "/vms", ["#vms tr:first-child#vm-db2"]);
  await checkDetails(browser, "healthy", "/runbooks/ClusterdBackupFailing",
    [".runbook table >> nth=0"]);
  await checkDetails(browser, "healthy", "/confirm/nodes/n1/drain", ["#forecast"]);
  await checkDetails(browser, "standby", "/confirm/plans/shop/failover",
    ["#points div:has-text('shop2')", "[name=confirm]", "#confirm [data-needs=administrator]"]);
  await checkDetails(browser, "healthy", "/confirm/vms/db2/revert?snapshot=before-upgrade",
    ["#outcome [data-code=powered_off]", "#outcome [data-code=data_lost][data-disks=vda]",
      "[name=snapshot][value=before-upgrade]"]);
  await checkDetails(browser, "outage", "/confirm/vms/db2/restore?repository=vault&point=p0",
    ["#outcome [data-code=data_lost]", "#outcome [data-code=incomplete]",
      "#outcome [data-code=snapshots_lost]"]);
  await checkDetails(browser, "outage", "/storage",
    ["#storage-shared[data-percent='42'] [data-problem=n3]", "#unused li", "#mirror-db3-vdb"]);
  await checkDetails(browser, "outage", "/confirm/vms?action=restart&vm=db2&vm=mail&vm=unknown",
    ["#batch [data-code=planned]", "#vm-mail [data-code=skipped]"]);
  await runbookLink(browser);
  await silentNode(browser);
  await idleBehindProxy(browser);
  await vmTable(browser);
  await labelFilter(browser);
  await offeredActions(browser);
  await checkOverview(browser, "healthy", "healthy", "", null);
  await checkOverview(browser, "lost", "node_lost", "n1", "alarm_node_fencing");
  await checkOverview(browser, "failed", "vms_down", "", "alarm_vm_failed");
  await checkOverview(browser, "outage", "node_lost", "n1", "alarm_node_fencing");
  await checkOverview(browser, "duplicate", "vm_duplicate", "db2", "alarm_vm_duplicate");
  await checkOverview(browser, "backups", "alarms", "", "backup_never_succeeded");
  await checkOverview(browser, "standby", "alarms", "", "alarm_replica_late");
  await checkOverview(browser, "large", "node_dead", "n1", "alarm_node_dead");
  await checkEveryPage(browser, "healthy",
    ["/nodes/n1", "/confirm/vms/db2/snapshot", "/runbooks/README"]);
  await checkEveryPage(browser, "outage", ["/vms/db2", "/vms/mail",
    "/confirm/nodes/n1/confirm-dead", "/confirm/vms/db2/migrate"]);
  await loadGraphs(browser);
  await alarmGroups(browser);
  await causeOfFailedVm(browser);
  await backups(browser);
  await standby(browser);
  await byKeyboard(browser);
  await withoutScripts(browser);
  await withoutQuorum(browser);
  await quorumLimit(browser);
  await detectionTime(browser);
  await firstPaint(browser);
} finally {
  await browser.close();
}

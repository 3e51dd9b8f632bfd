#!/usr/bin/env node
// Usage: page.mjs PATH-OF-web-states
// Tests the page in a real browser, with the synthetic cluster states of states.cc.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import {
  checkLayout, openBrowser, openPage, picture, violations, whatIfCheckbox,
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

const displays = {
  light: {},
  dark: { colorScheme: "dark" },
  narrow: { viewport: { width: 390, height: 844 } },
};

async function checkAllDisplays(browser, state, code, subjects, firstAlarm) {
  await serving(state, async (origin) => {
    for (const [display, options] of Object.entries(displays)) {
      const page = await openPage(browser, origin, "/?down=n2", options);
      const summary = await page.locator("#summary").evaluate((section) => ({
        ...section.dataset,
        firstAlarm: section.querySelector(".alarms li")?.dataset.code ?? null,
      }));
      assert.deepEqual(summary, { code, subjects, firstAlarm });
      assert.equal(await page.locator(".alarms li:not(:has(.advice code))").count(), 0);
      await checkLayout(page, `${state}, ${display}`);
      await picture(page, `${state}-${display}`);
      await page.finish();
    }
    console.log(`${state}: no accessibility violations in ${Object.keys(displays).join(", ")}`);
  });
}

async function byKeyboard(browser) {
  await serving("healthy", async (origin) => {
    const page = await openPage(browser, origin);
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
    await page.locator("#cluster a").click();
    await whatIfCheckbox(page, "down", "n4").check();
    await page.locator("#what-if button").click();
    await page.locator("#forecast").waitFor();
    await page.finish();
    console.log("lost: the page works without scripts");
  });
}

async function withoutQuorum(browser) {
  await serving("alone", async (origin) => {
    const page = await openPage(browser, origin, "/?down=n3");
    assert.equal(await page.locator("main .ok").count(), 0, "an element is shown as healthy");
    assert.equal(await page.locator("#node-n1").getAttribute("data-state"), "unknown");
    assert.equal(await page.locator("#reserve .pip.have").count(), 0);
    assert.equal(await page.locator("#reserve [data-limit=quorum]").count(), 1);
    assert.deepEqual(await violations(page), []);
    await picture(page, "alone-light");
    for (const path of ["/vms", "/nodes/n1", "/nodes/n2", "/vms/web1"]) {
      await page.goto(origin + path);
      assert.equal(await page.locator("#cluster").getAttribute("data-code"), "no_quorum");
      assert.equal(await page.locator("main .ok").count(), 0, `${path} shows a healthy part`);
    }
    assert.equal(await page.locator("#vm .state").getAttribute("data-state"), "unknown");
    await page.finish();
    console.log("alone: without quorum no node or VM is shown as healthy");
  });
}

async function backups(browser) {
  await serving("backups", async (origin) => {
    const page = await openPage(browser, origin, "/#backups");
    const cell = (vm, kind) => page.locator(`#backup-${vm} [data-kind=${kind}]`);
    const rows = await page.locator("[id^=backup-]").evaluateAll((all) => all.map(({ id }) => id));
    assert.deepEqual(rows.slice(0, 2), ["backup-db1", "backup-web2"], "worst first");
    assert.equal(await page.locator("#backup-db1 [data-code=backup_never_succeeded]").count(), 1);
    assert.equal(await cell("web2", "backup").getAttribute("data-state"), "overdue");
    assert.equal(await cell("web1", "test").getAttribute("class"), "ok");
    assert.equal(await cell("app2", "backup").getAttribute("class"), "warn");
    assert.equal(await cell("app1", "test").getAttribute("class"), "warn");
    assert.equal(await page.locator("#backups [data-code=no_policy] a").count(), 3);
    assert.equal(await page.locator("#tasks [data-task] rect[width='37%']").count(), 1);
    await picture(page, "web-backups");
    await page.finish();
    console.log("backups: late backups come first, and an incomplete test is not a pass");
  });
}

async function standby(browser) {
  await serving("standby", async (origin) => {
    const page = await openPage(browser, origin, "/#sites");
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
    const page = await openPage(browser, origin, "/?down=n1&down=n4");
    assert.equal(await page.locator("#forecast h3 .shape.bad").count(), 1);
    assert.equal(await page.locator("#forecast [data-limit=quorum]").count(), 1);
    await page.finish();
    console.log("healthy: what-if does not recover the loss of two nodes of four");
  });
}

async function detectionTime(browser) {
  await serving("large", async (origin) => {
    const page = await openPage(browser, origin);
    const headline = await page.locator("#failovers h3").innerText();
    // states.cc: detection takes 2.2 s, and the last VM runs 5.3 s after the new ring.
    assert.deepEqual(headline.match(/[\d.]+(?= s\b)/g).map(Number), [7.5, 2.2], headline);
    await page.setViewportSize(displays.narrow.viewport);
    await checkLayout(page, "large, narrow");
    await page.finish();
    console.log("large: the failover headline includes the detection time");
  });
}

// Opens `path` at desktop and phone width, and expects each of `selectors` once.
async function checkDetails(browser, state, path, selectors) {
  await serving(state, async (origin) => {
    for (const display of ["light", "narrow"]) {
      const page = await openPage(browser, origin, path, displays[display]);
      for (const selector of selectors) {
        assert.equal(await page.locator(selector).count(), 1, selector);
      }
      await checkLayout(page, `${state}, ${path}, ${display}`);
      await picture(page, `${state}${path.replaceAll("/", "-")}-${display}`);
      await page.finish();
    }
    console.log(`${state}: ${path} is complete and accessible`);
  });
}

async function vmTable(browser) {
  await serving("large", async (origin) => {
    const page = await openPage(browser, origin, "/vms");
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
    await page.finish();
    console.log("large: the table of 10,000 VMs can be sorted, paged and filtered");
  });
}

async function runbookLink(browser) {
  await serving("lost", async (origin) => {
    const page = await openPage(browser, origin);
    const advice = page.locator("[data-code=alarm_node_fencing] .advice");
    assert.equal(await advice.locator("code").innerText(), "clusterctl node confirm-dead n1");
    await advice.locator("a").click();
    await page.locator("h2#clusterdfencingstalled:focus").waitFor();
    await page.finish();
    console.log("lost: the alarm shows its command, and the node serves its runbook");
  });
}

// A stopped process keeps its connections open, like a host that has lost power.
async function silentNode(browser) {
  await serving("healthy", async (origin, server) => {
    const named = origin.replace("127.0.0.1", "n2");
    const context = await browser.newContext(displays.narrow);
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
      "#checks [data-kind=tcp]"]);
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
  await checkDetails(browser, "lost", "/nodes/n1",
    ["#node [data-code=alarm_node_fencing]", "[data-device=bmc-n1]"]);
  await checkDetails(browser, "duplicate", "/vms", ["#vms tr:first-child#vm-db2"]);
  await checkDetails(browser, "healthy", "/runbooks/ClusterdBackupFailing",
    [".runbook table >> nth=0"]);
  await checkDetails(browser, "healthy", "/confirm/nodes/n1/drain", ["#forecast"]);
  await checkDetails(browser, "standby", "/confirm/plans/shop/failover",
    ["#points div:has-text('shop2')", "[name=confirm]", "#confirm [data-needs=administrator]"]);
  await runbookLink(browser);
  await silentNode(browser);
  await vmTable(browser);
  await checkAllDisplays(browser, "healthy", "healthy", "", null);
  await checkAllDisplays(browser, "lost", "node_lost", "n1", "alarm_node_fencing");
  await checkAllDisplays(browser, "duplicate", "vm_duplicate", "db2", "alarm_vm_duplicate");
  await checkAllDisplays(browser, "backups", "alarms", "", "backup_never_succeeded");
  await backups(browser);
  await checkAllDisplays(browser, "standby", "alarms", "", "alarm_replica_late");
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

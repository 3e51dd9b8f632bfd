#!/usr/bin/env node
// Usage: selection.mjs ORIGIN
// Migrates a selection of VMs, powers one off and logs out, for the lab scenario web_selection.py.
import assert from "node:assert/strict";
import { once } from "node:events";
import { inspect, logIn, openBrowser, openPage } from "./browser.mjs";

const origin = process.argv[2];
const PASSWORD = "correct horse battery";
const EXPECTED = {
  vm1: "succeeded", vm2: "succeeded", vm3: "failed", vm4: "succeeded", vm5: "succeeded",
};

const browser = await openBrowser();
try {
  const page = await openPage(browser, origin, "/nodes/n2",
    { viewport: { width: 1280, height: 720 }, ignoreHTTPSErrors: true });
  page.setDefaultTimeout(180_000);
  const button = (verb) => page.locator(`[id="action/vms/vm3/${verb}"]`);
  const result = (code) => page.locator(`#result[data-code=${code}]`).waitFor();
  const confirm = () => page.locator("#confirm .primary").click(); // waits until it is enabled
  const before = (path, work) => page.route(`**/api/v1/${path}`, async (route) => {
    await work();
    await route.continue();
  }, { times: 1 });

  assert.equal(await logIn(page, "alice", PASSWORD), 200);
  await page.locator("#log-out").waitFor();
  assert.doesNotMatch(
    await page.locator("[data-refusal=drain_would_lose_quorum]").textContent(), /--|_/);

  await page.goto(`${origin}/vms`);
  await page.locator("#select-all").check();
  await page.locator("th.name a").click();
  await page.locator("th.name[aria-sort]").waitFor();
  await page.locator("#selection [value=migrate]").click();
  await page.locator("#batch").waitFor();
  assert.equal(await page.locator("#batch [data-code=planned][data-to=n2]").count(), 5);

  // The page keeps its session.
  await before("vms/vm1/migrate", () => page.evaluate("post('/logout')"));
  await before("vms/vm5/migrate",
    () => page.locator("#vm-vm5 td", { hasText: /^running.* on n2$/ }).waitFor());
  await confirm();
  await page.locator("#vm-vm5 [data-code=unsent]").waitFor();
  assert.equal(await logIn(page, "alice", PASSWORD), 200);
  await page.locator("#live.on").waitFor({ state: "attached" });
  await confirm();
  const rows = {};
  for (const [vm, expected] of Object.entries(EXPECTED)) {
    const cell = page.locator(`#vm-${vm} .outcome:is(.ok, .bad)`);
    rows[vm] = await cell.innerText();
    assert.equal(await cell.getAttribute("data-code"), expected, rows[vm]);
    if (vm === "vm5") continue; // it had arrived, so its command opened no task
    const [, id] = rows[vm].match(/^Task ([\d.]+):/);
    const { tasks: [task] } = await page.evaluate(
      async (path) => (await fetch(path)).json(), `/api/v1/tasks/${id}`);
    assert.deepEqual([task.subject, task.result], [vm, expected]);
  }
  await inspect(page, "selection-migrated");
  console.log(JSON.stringify({ rows }));
  await once(process.stdin, "data"); // vm3 ignores a shutdown from now on

  await page.goto(`${origin}/vms/vm3`);
  assert.equal(await button("console").count(), 0, "a VM without VNC is offered a screen");
  await button("stop").click();
  await confirm();
  await page.locator("#vm [data-state=stopping]").waitFor();
  await result("accepted");
  await button("power-off").click();
  await page.locator("#confirm [data-code=data_lost]").waitFor();
  await inspect(page, "power-off");
  await confirm();
  await page.locator("#vm [data-state=stopped]").waitFor();
  await result("succeeded");

  await page.route("**/api/v1/logout", (route) => route.abort(), { times: 1 });
  await page.locator("#log-out").click();
  await result("logout_failed");
  await page.locator("#log-out").click();
  await page.locator("#log-in").waitFor();
  await page.finish(/status of (403|409|429)|ERR_FAILED|willReadFrequently/);
  console.log(JSON.stringify({ done: true }));
} finally {
  await browser.close();
  process.stdin.destroy();
}

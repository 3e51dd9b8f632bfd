#!/usr/bin/env node
// Usage: live.mjs ORIGIN (cluster | sites)
// Checks that open pages follow a real cluster without a reload, for web_live.py and
// web_live_sites.py in tests/lab/scenarios. It prints the name of each change that it waits for.
import assert from "node:assert/strict";
import { openBrowser, openPage } from "./browser.mjs";

const [origin, part] = process.argv.slice(2);
const browser = await openBrowser();

const request = (change) => console.log(JSON.stringify({ change }));

// Runs `steps` with an open page, and throws if that was reloaded meanwhile.
async function watch(address, steps) {
  const page = await openPage(browser, origin, address);
  page.setDefaultTimeout(180_000);
  await page.evaluate(() => { globalThis.notReloaded = true; });
  await page.locator("#live.on").waitFor({ state: "attached" });
  await steps(page);
  assert.ok(await page.evaluate(() => globalThis.notReloaded), `${address} was reloaded`);
  await page.finish();
}

// Waits until the text of an element has changed `count` times.
async function waitForChanges(page, selector, count) {
  for (let i = 0; i < count; i += 1) {
    const text = await page.locator(selector).textContent();
    await page.waitForFunction(([one, old]) => document.querySelector(one).textContent !== old,
      [selector, text], { timeout: 20_000 });
  }
}

const waitForRefreshes = (page) => waitForChanges(page, "#source time", 2);

async function points(page) {
  const rows = (repository) => page.locator(`#point-list [data-repository=${repository}]`);
  await page.locator("#point-list [data-code=empty]").waitFor();
  const listings = [];
  page.on("request", (sent) => {
    if (sent.url().includes("/restore-points")) listings.push(sent.url());
  });
  await waitForRefreshes(page);
  assert.deepEqual(listings, [], "a refresh has listed a repository");

  request("backup");
  const first = await rows("vault").getAttribute("data-point");
  assert.equal(await rows("offsite").getAttribute("data-point"), first, "the copy is listed");

  request("other repository");
  await rows("offsite").nth(1).waitFor();
  assert.equal(await rows("vault").count(), 1, "the point in the former repository is listed");

  request("deletion");
  await rows("offsite").and(page.locator(`[data-point="${first}"]`)).waitFor({ state: "detached" });
  assert.equal(await page.locator("#point-list .actions a").count(), 2);
}

// One of the two VMs of the lost node fits nowhere, until a node gets more memory.
async function failover(page) {
  const rows = (state) => page.locator(`#failovers .gantt li[data-state=${state}]`);
  const headline = page.locator("#cluster[data-code=node_dead]");
  const claim = /all VMs are running/i;
  request("power cut");
  await rows("healthy").waitFor();
  assert.equal(await rows("down").count(), 1);
  const chart = () => page.locator("#failovers .gantt").innerHTML();
  const before = await chart();
  await waitForRefreshes(page);
  assert.equal(await chart(), before, "the timeline grows");

  request("capacity");
  await page.locator("#failovers [data-code=recovered]").waitFor();
  await headline.filter({ hasText: claim }).waitFor();

  request("stop");
  await headline.filter({ hasNotText: claim }).waitFor();
}

async function sites(page) {
  const replica = (state) => page.locator(`#replica-vm1 [data-state=${state}]`);
  const running = page.locator("#plan-shop [data-open-test=running]");
  await replica("ok").waitFor();

  request("test");
  await running.waitFor();
  await page.locator("#plan-shop [data-test=ok]").waitFor();
  await running.waitFor({ state: "detached" });

  request("link down");
  await page.locator("#sites [data-site].bad").waitFor();
  await replica("late").waitFor();
  // Nothing is logged now, so only the passing time changes the page.
  await waitForChanges(page, "#replica-vm1 [data-kind=age]", 3);

  request("link up");
  await replica("ok").waitFor();
}

try {
  if (part === "sites") {
    await watch("/sites", sites);
  } else {
    await watch("/vms/vm1", points);
    await watch("/events", failover);
  }
  request("none");
} finally {
  await browser.close();
}

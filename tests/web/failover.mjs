#!/usr/bin/env node
// Usage: failover.mjs LOST ORIGIN...
// Checks the page of a real cluster while the node LOST fails. The last ORIGIN must survive. Prints
// one JSON object per line for tests/lab/scenarios/web_page.py, which powers LOST off on "ready".
import assert from "node:assert/strict";
import { openBrowser, openPage, picture, violations, whatIfCheckbox } from "./browser.mjs";

const [lost, ...origins] = process.argv.slice(2);
const report = (result) => console.log(JSON.stringify(result));

// Returns the node on which each VM would restart, according to the page.
async function whatIf(page) {
  await page.locator("header a[href='/nodes']").click();
  await whatIfCheckbox(page, "down", lost).check();
  await page.locator("#what-if button").click();
  const steps = page.locator("#forecast .groups > li");
  await steps.first().waitFor();
  const found = {};
  for (const step of await steps.all()) {
    assert.equal(await step.getAttribute("data-action"), "start");
    const node = await step.getAttribute("data-to");
    for (const vm of await step.locator(".names a").allInnerTexts()) found[vm] = node;
  }
  await page.goBack();
  await page.locator("#forecast").waitFor({ state: "detached" });
  await page.locator("header nav a[href='/']").click();
  await page.locator("#summary").waitFor();
  return found;
}

async function watch(page) {
  const begin = Date.now();
  const summary = (code) => page.locator(`#summary[data-code=${code}][data-subjects="${lost}"]`);
  // A fast fence may finish before the page is refreshed.
  await summary("node_lost").or(summary("node_dead")).waitFor();
  const noticed = Date.now() - begin;
  const failover = page.locator("#glance-failover[data-code=recovered] dd");
  await failover.waitFor();
  const recovered = Date.now() - begin;
  await summary("node_dead").waitFor();
  assert.ok(await page.evaluate(() => globalThis.notReloaded), "the page was reloaded");
  return { noticed, recovered, failover: await failover.innerText() };
}

const browser = await openBrowser();
try {
  let page = null;
  let orphan = null; // the page of LOST, which stays open
  for (const origin of origins) {
    if (page && page !== orphan) await page.finish();
    page = await openPage(browser, origin);
    assert.equal(await page.locator("#summary").getAttribute("data-code"), "healthy");
    assert.deepEqual(await violations(page), []);
    const loaded = await page.locator("#source").getAttribute("data-node");
    if (loaded === lost) orphan = page;
    report({ loaded });
  }
  await picture(page, "web-healthy");
  page.setDefaultTimeout(60_000);
  report({ whatIf: await whatIf(page) });
  await page.evaluate(() => { globalThis.notReloaded = true; });
  await page.locator("#live.on").waitFor({ state: "attached" });
  report({ ready: true });
  report(await watch(page));
  assert.deepEqual(await violations(page), []);
  await page.setViewportSize({ width: 1280, height: 800 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollHeight), 800);
  await page.setViewportSize({ width: 1280, height: 640 });
  await picture(page, "web-failover");
  await page.locator("#glance-failover a").click();
  await page.locator("#failovers [data-code=recovered] .gantt").waitFor();
  await orphan.locator("#offline a").first().waitFor();
  const offered = await orphan.locator("#offline a").allInnerTexts();
  assert.equal(offered.length, origins.length - 1);
  assert.ok(!offered.includes(lost), "the page offers its own node");
  await page.finish();
} finally {
  await browser.close();
}

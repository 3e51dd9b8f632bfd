#!/usr/bin/env node
// Usage: overdue.mjs ORIGIN VM...
// Checks the pages of a real cluster in which these VMs have not come up after a failover. Prints
// the text of the last failover as JSON, for tests/lab/scenarios/guests_after_failover.py.
import assert from "node:assert/strict";
import { inspect, openBrowser, openPage } from "./browser.mjs";

const [origin, ...overdue] = process.argv.slice(2);

const browser = await openBrowser();
try {
  const page = await openPage(browser, origin);
  await inspect(page, "overdue-overview");
  const summary = page.locator("#summary");
  assert.notEqual(await summary.getAttribute("data-code"), "healthy");
  const failover = await page.locator("#glance-failover[data-code=incomplete] dd").innerText();
  for (const vm of overdue) assert.ok((await summary.textContent()).includes(vm), vm);
  for (const vm of overdue) {
    await page.goto(`${origin}/vms/${vm}`);
    await inspect(page, `overdue-${vm}`);
    assert.ok(await page.locator("#vm [data-code=alarm_vm_boot_overdue]").count(), vm);
    assert.ok(await page.locator("#checks [data-result=failing]").count(), vm);
  }
  await page.finish();
  console.log(JSON.stringify({ failover }));
} finally {
  await browser.close();
}

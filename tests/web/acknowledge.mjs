#!/usr/bin/env node
// Usage: acknowledge.mjs ORIGIN
// Acknowledges the warning about two guests that have powered themselves off, and raises it again,
// for tests/lab/scenarios/web_acknowledge.py.
import assert from "node:assert/strict";
import { inspect, logIn, openBrowser, openPage } from "./browser.mjs";

const origin = process.argv[2];
const browser = await openBrowser();
try {
  const options = { viewport: { width: 1280, height: 720 }, ignoreHTTPSErrors: true };
  const page = await openPage(browser, origin, "/", options);
  page.setDefaultTimeout(60_000);
  const raised = page.locator(".alarms > [data-code=alarm_vm_shut_down]");
  const offer = page.locator("a[href='/confirm/alarms/vm_shut_down/acknowledge']");
  const accepted = page.locator(".acknowledged [data-problem=vm_shut_down]");

  const missing = [];
  page.on("response", (response) => response.status() === 404 && missing.push(response.url()));

  await raised.waitFor();
  assert.ok(!await offer.isVisible(), "the action is offered without a login");
  assert.equal(await logIn(page, "alice", "correct horse battery"), 200);
  await offer.waitFor();
  await inspect(page, "warning");
  await offer.click();
  await page.locator("[name=reason]").fill("Retired <b>today</b>");
  await page.locator("[name=for]").selectOption("30d");
  await inspect(page, "acknowledge");
  await page.locator("#confirm button.primary").click();

  await page.locator(".acknowledged summary").click();
  assert.match(await accepted.innerText(), /user alice.*Retired <b>today<\/b>/);
  assert.equal(await raised.count(), 0);
  await inspect(page, "acknowledged");

  await page.goto(`${origin}/vms/vm2`);
  await page.locator(".acknowledged summary").click();
  await accepted.locator("button").click();
  await raised.waitFor();
  // The confirmation may reload itself once more, when its warning is no longer raised.
  assert.deepEqual(missing.filter((url) => !url.includes("/confirm/")), []);
  await page.finish(/status of 404|willReadFrequently/);
  console.log(JSON.stringify({ done: true }));
} finally {
  await browser.close();
}

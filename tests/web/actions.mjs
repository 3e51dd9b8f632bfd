#!/usr/bin/env node
// Usage: actions.mjs ORIGIN
// Acts in the page of a real cluster, for tests/lab/scenarios/web_actions.py. It prints a line when
// that script must take the next step.
import assert from "node:assert/strict";
import { checkLayout, openBrowser, openPage, picture } from "./browser.mjs";

const origin = process.argv[2];
const PASSWORD = "correct horse battery";
const report = (result) => console.log(JSON.stringify(result));

async function inspect(page, name) {
  const desktop = page.viewportSize();
  for (const [suffix, size] of [["-narrow", { width: 390, height: 844 }], ["", desktop]]) {
    await page.setViewportSize(size);
    await checkLayout(page, name + suffix);
    await picture(page, name + suffix);
  }
}

// Returns the status of the first attempt that is not throttled.
async function logIn(page, user, password) {
  if (!await page.locator("#login").isVisible()) await page.locator("#log-in").click();
  await page.locator("#login [name=user]").fill(user);
  await page.locator("#login [name=password]").fill(password);
  for (let attempt = 0; attempt < 100; attempt += 1) {
    const [response] = await Promise.all(
      [page.waitForResponse(/login$/), page.keyboard.press("Enter")]);
    if (response.status() !== 429) return response.status();
    await page.waitForTimeout(1000 * response.headers()["retry-after"]);
  }
  return 429;
}

const browser = await openBrowser();
try {
  const page = await openPage(browser, origin, "/vms/vm1", {
    viewport: { width: 1280, height: 720 },
    ignoreHTTPSErrors: true,
    httpCredentials: { username: "viewer", password: PASSWORD },
  });
  page.setDefaultTimeout(120_000);
  const button = (path) => page.locator(`[id="action/${path}"]`);
  const result = (code) => page.locator(`#result[data-code=${code}]`).waitFor();
  const confirm = () => page.locator("#confirm button").click();

  assert.ok(!await button("vms/vm1/migrate").isVisible(), "an action is offered without a login");
  assert.equal(await logIn(page, "alice", "a wrong password"), 403);
  await page.locator("#login-error").waitFor();
  await inspect(page, "login");
  assert.equal(await logIn(page, "alice", PASSWORD), 200);
  assert.deepEqual(await page.context().cookies(), []);

  await button("vms/vm1/migrate").click();
  await page.locator("#target-n2 input").check();
  await inspect(page, "migrate");
  await confirm();
  await result("succeeded");
  await page.locator("#vm [data-state=running] a[href='/nodes/n2']").waitFor();
  await inspect(page, "migrated");

  await page.goto(`${origin}/nodes/n2`);
  await button("nodes/n2/drain").click();
  const forecast = await page.locator("#forecast [data-action=migrate]").getAttribute("data-to");
  await page.locator("[name=reason]").fill("Replace a fan");
  await inspect(page, "web-drain");
  await confirm();
  await result("succeeded");
  await button("nodes/n2/undrain").click();
  await page.locator("#node [data-state=online]").waitFor();

  report({ forecast }); // alice is revoked now
  await result("api_session_ended");
  assert.ok(!await button("nodes/n2/drain").isVisible(), "a revoked user is offered an action");

  assert.equal(await logIn(page, "ada", PASSWORD), 200);
  await page.locator("#log-out").waitFor();
  await page.goto(`${origin}/nodes/n2`); // it loses power, and cannot be fenced
  await button("nodes/n2/confirm-dead").click();
  await page.locator("[name=confirm]").fill("n1");
  await confirm();
  await result("api_node_not_confirmed");
  await inspect(page, "confirm-dead");
  await page.locator("[name=confirm]").fill("n2");
  await confirm();
  await page.locator("#node [data-state=dead]").waitFor();
  await page.locator("#log-out").click();
  await page.locator("#log-in").waitFor();
  await page.finish(/status of (400|403|429)/);
  report({ done: true });
} finally {
  await browser.close();
}

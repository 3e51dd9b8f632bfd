#!/usr/bin/env node
// Usage: actions.mjs ORIGIN
// Acts in the page of a real cluster, for tests/lab/scenarios/web_actions.py. It prints a line when
// that script must take the next step.
import assert from "node:assert/strict";
import { inspect, logIn, openBrowser, openPage } from "./browser.mjs";

const origin = process.argv[2];
const PASSWORD = "correct horse battery";
const report = (result) => console.log(JSON.stringify(result));

// Waits until the bottom of the guest's screen has the colour.
async function seeColour(page, colour) {
  await page.waitForFunction((channel) => {
    const canvas = document.querySelector("#viewer[data-code=connected] canvas");
    const pixel = canvas?.getContext("2d").getImageData(700, 390, 1, 1).data;
    return pixel?.slice(0, 3).every((value, i) => (value > 100) === (i === channel));
  }, ["red", "green", "blue"].indexOf(colour), { polling: 250 });
}

// The guest fills the screen with the colour that is typed.
async function typeColour(page, node, colour) {
  await page.locator(`#console[data-state=running] a[href='/nodes/${node}']`).waitFor();
  await page.locator("#viewer[data-code=connected] canvas").click();
  await page.keyboard.type(`${colour}\n`, { delay: 50 });
  await seeColour(page, colour);
}

const browser = await openBrowser();
try {
  const options = {
    viewport: { width: 1280, height: 720 },
    ignoreHTTPSErrors: true,
    httpCredentials: { username: "viewer", password: PASSWORD },
  };
  const page = await openPage(browser, origin, "/vms/vm1", options);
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

  const screen = await openPage(browser, origin, "/vms/vm1", options);
  screen.setDefaultTimeout(120_000);
  assert.equal(await logIn(screen, "alice", PASSWORD), 200);
  const [socket] = await Promise.all(
    [screen.waitForEvent("websocket"), screen.locator("[id='action/vms/vm1/console']").click()]);
  await seeColour(screen, "blue");
  await inspect(screen, "web-console");
  await typeColour(screen, "n3", "green");
  assert.ok(!await page.evaluate((address) => new Promise((resolve) => {
    Object.assign(new WebSocket(address),
      { onopen: () => resolve(true), onerror: () => resolve(false) });
  }), socket.url()), "a ticket is accepted twice");

  await button("vms/vm1/migrate").click();
  await page.locator("#target-n2 input").check();
  await inspect(page, "migrate");
  await confirm();
  await result("succeeded");
  await page.locator("#vm [data-state=running] a[href='/nodes/n2']").waitFor();
  await inspect(page, "migrated");
  await page.reload(); // n2 has just begun to measure, so this load was recorded on n3
  await page.locator("#load canvas").first().waitFor();
  for (const key of ["cpus", "memory_bytes", "disk_written_bytes_per_second"]) {
    assert.ok(await page.locator(`#load [data-key=${key}]`).getAttribute("data-peak") > 0, key);
  }
  await inspect(page, "load-of-guest");
  await typeColour(screen, "n2", "red");

  await page.goto(`${origin}/nodes/n2`);
  await button("nodes/n2/drain").click();
  const forecast = await page.locator("#forecast [data-action=migrate]").getAttribute("data-to");
  await page.locator("[name=reason]").fill("Replace a fan");
  await inspect(page, "web-drain");
  await confirm();
  await result("succeeded");
  await typeColour(screen, forecast, "green");
  await button("nodes/n2/undrain").click();
  await page.locator("#node [data-state=online]").waitFor();

  // The page never disconnects by itself, so this state shows that the server has done so.
  const ended = () => screen.locator("#viewer[data-code=no_login]").waitFor();
  await screen.locator("#log-out").click();
  await ended();
  assert.equal(await logIn(screen, "alice", PASSWORD), 200);
  await seeColour(screen, "green");

  report({ forecast }); // alice is revoked now
  await ended();
  await screen.finish(/status of (403|429|503)|willReadFrequently/);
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
  await page.finish(/status of (400|403|429)|WebSocket.*403/);
  report({ done: true });
} finally {
  await browser.close();
}

#!/usr/bin/env node
// Usage: login.mjs ORIGIN PROXY_ORIGIN PROVIDER_ORIGIN CERTIFICATE KEY
// Logs in to a real cluster with a password and through a proxy, for
// tests/lab/scenarios/web_login.py. It prints a line after each of these parts.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import https from "node:https";
import { text } from "node:stream/consumers";
import { checkLayout, openBrowser, picture } from "./browser.mjs";
import { startProvider } from "./provider.mjs";

const [origin, proxy, issuer, certificate, key] = process.argv.slice(2);
const [OLD, NEW] = ["correct horse battery", "another long password"];
const GROUPS = { "ann@example.org": ["other", "shop-team", "staff"], eve: ["clusterd"] };
const FORGED = { "Clusterd-User": "root", "Clusterd-Groups": "platform",
  "OIDC_CLAIM_groups": "platform" };
const problems = [];
const browser = await openBrowser();

async function openContext() {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  context.setDefaultTimeout(60_000);
  context.on("weberror", (error) => problems.push(String(error.error())));
  context.on("console", (message) => {
    if (/Content.Security.Policy/i.test(message.text())) problems.push(message.text());
  });
  return context;
}

async function openTab(context, address) {
  const tab = await context.newPage();
  await tab.goto(address);
  return tab;
}

const hasRole = (tab, role) => tab.locator(`html[data-role="${role}"]`).waitFor();
const sessionOf = (tab) => tab.evaluate(() => stored("login").session);
const whoami = async (context, at, session) =>
  (await context.request.post(`${at}/api/v1/whoami`,
    { headers: { "Clusterd-Session": session } })).status();

// Fills the open dialog. Returns the status of the first attempt that is not throttled.
async function submit(tab, path, fields) {
  for (const [name, value] of Object.entries(fields)) {
    await tab.locator(`#login [name=${name}]`).fill(value);
  }
  for (let attempt = 0; attempt < 30; attempt += 1) {
    const [response] = await Promise.all(
      [tab.waitForResponse(`**/api/v1/${path}`), tab.keyboard.press("Enter")]);
    if (response.status() !== 200) await tab.locator("#login-error").waitFor();
    if (response.status() !== 429) return response.status();
    await tab.waitForTimeout(1000 * response.headers()["retry-after"]);
  }
  return 429;
}

async function logIn(tab, password) {
  await tab.locator("#log-in").click();
  assert.equal(await submit(tab, "login", { user: "bob", password }), 200);
  await hasRole(tab, "reader");
}

async function withPassword() {
  const context = await openContext();
  const [first, second] = [await openTab(context, origin), await openTab(context, `${origin}/vms`)];
  await logIn(first, OLD);
  await hasRole(second, "reader");
  const later = await openTab(context, origin);
  await hasRole(later, "reader");
  await later.close();
  assert.deepEqual(await context.cookies(), []);

  const old = await sessionOf(first);
  const change = (password) =>
    submit(first, "password", { password, new_password: NEW, repeated: NEW });
  await first.locator("#change-password").click();
  assert.equal(await change("a wrong password"), 403);
  for (const [suffix, width] of [["-narrow", 390], ["", 1280]]) {
    await first.setViewportSize({ width, height: 720 });
    await checkLayout(first, `password${suffix}`);
    await picture(first, `password${suffix}`);
  }
  assert.equal(await change(OLD), 200);
  await first.locator("#result[data-code=password_changed]").waitFor();
  await hasRole(second, "reader");
  const renewed = await sessionOf(second);
  assert.equal(await whoami(context, origin, old), 403);
  assert.equal(await whoami(context, origin, renewed), 200);

  await Promise.all([second.waitForResponse("**/logout"), second.locator("#log-out").click()]);
  await hasRole(first, "");
  assert.equal(await whoami(context, origin, renewed), 403);
  await logIn(first, NEW); // the dialog has its first form again
  await context.close();
}

async function signOn(context, user) {
  const tab = await openTab(context, `${proxy}/vms/vm1`);
  await tab.locator("#who").fill(user);
  const [response] = await Promise.all(
    [tab.waitForResponse(`${proxy}/vms/vm1`), tab.keyboard.press("Enter")]);
  return [tab, response.status()];
}

// Sends a request with the proxy's cookie, and with headers that a browser would not permit.
async function send(context, method, path, headers) {
  const Cookie = (await context.cookies(proxy))
    .map(({ name, value }) => `${name}=${value}`).join("; ");
  const options = { method, headers: { Cookie, ...headers }, ca: readFileSync(certificate) };
  const [response] = await once(https.request(proxy + path, options).end(), "response");
  return { status: response.statusCode, body: await text(response) };
}

async function withoutRole() {
  for (const user of ["eve", "mallory"]) {
    const context = await openContext();
    assert.equal((await send(context, "GET", "/api/v1/status", FORGED)).status, 401);
    assert.equal((await signOn(context, user))[1], 403);
    const dropped = {
      Connection: "Clusterd-User, Clusterd-Groups, Clusterd-Proxy-Secret, X-Forwarded-For" };
    for (const headers of [{}, FORGED, dropped]) {
      assert.equal((await send(context, "GET", "/api/v1/status", headers)).status, 403);
    }
    assert.equal((await send(context, "TRACE", "/", { "Max-Forwards": "0" })).status, 405);
    await context.close();
  }
}

async function throughProxy() {
  const context = await openContext();
  const [first] = await signOn(context, "ann@example.org");
  await hasRole(first, "operator");
  await first.locator("#live.on").waitFor({ state: "attached" }); // the stream is not buffered
  assert.ok(!await first.locator("#change-password").isVisible());
  const session = { "Clusterd-Session": await sessionOf(first) };
  const post = (path, headers) =>
    send(context, "POST", `/api/v1/${path}`, { "Content-Length": "0", ...headers });
  const identity = await post("whoami", { ...session, ...FORGED });
  assert.equal(JSON.parse(identity.body).name, "sso ann@example.org");
  assert.equal((await post("vms/vm1/start", {})).status, 403, "the cookie alone can act");
  const foreign = { ...session, "Sec-Fetch-Site": "same-site" };
  assert.equal((await post("vms/vm1/start", foreign)).status, 403);
  assert.equal((await post("nodes/n3/drain", { ...session, ...FORGED })).status, 403);
  assert.equal((await post("vms/vm1/start", session)).status, 202);

  const second = await openTab(context, `${proxy}/vms/vm1`);
  await second.locator("[id='action/vms/vm1/console']").click();
  await second.locator("#viewer[data-code=connected] canvas").waitFor();
  await picture(second, "single-sign-on");
  await first.locator("#log-out").click();
  await second.locator("#viewer[data-code=no_login]").waitFor(); // the server has closed the screen
  await first.waitForURL(/oidc/);
  await first.goto(proxy);
  await first.locator("#who").waitFor();
  await context.close();
}

async function whenIdle() {
  const context = await openContext();
  const [tab] = await signOn(context, "ann@example.org");
  await hasRole(tab, "operator");
  const idleFor = (minutes) =>
    tab.evaluate((ms) => localStorage.setItem(LAST_INPUT, Date.now() - ms), minutes * 60_000);
  const old = await sessionOf(tab);
  await idleFor(25);
  await send(context, "POST", "/api/v1/logout", { "Content-Length": "0", "Clusterd-Session": old });
  await Promise.all([tab.waitForResponse("**/api/v1/login"), tab.evaluate(() => checkSession())]);
  await hasRole(tab, "operator");
  assert.notEqual(await sessionOf(tab), old);

  await idleFor(31);
  await tab.keyboard.press("Shift"); // this input comes too late
  await tab.waitForURL(/oidc/);
  await tab.goto(proxy);
  await tab.locator("#who").fill("ann@example.org");
  await tab.keyboard.press("Enter");
  await hasRole(tab, "operator");

  await idleFor(31);
  await tab.waitForURL(/oidc/); // without any input
  await context.close();
}

const tls = { cert: readFileSync(certificate), key: readFileSync(key) };
const provider = await startProvider(issuer, tls, GROUPS);
try {
  for (const part of [withPassword, withoutRole, throughProxy, whenIdle]) {
    await part();
    assert.deepEqual(problems, []);
    console.log(JSON.stringify({ done: part.name }));
  }
} finally {
  await browser.close();
  provider.close();
  provider.closeAllConnections();
}

// Helpers for tests in a headless Chromium.
import assert from "node:assert/strict";
import { accessSync, constants, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";
import { chromium } from "playwright-core";

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core"), "utf8");

function findProgram(program) {
  for (const folder of process.env.PATH.split(path.delimiter)) {
    const file = path.join(folder, program);
    try {
      accessSync(file, constants.X_OK);
      return file;
    } catch {} // try the next folder
  }
  throw new Error(`${program} is not on PATH (Debian package ${program})`);
}

export async function openBrowser() {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? findProgram("chromium"),
    // Keep Chromium from contacting its vendor's servers, which an isolated machine blocks.
    args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
      "--disable-component-update", "--disable-sync",
      "--host-resolver-rules=MAP n1 127.0.0.1, MAP n2 127.0.0.1"], // the nodes of states.cc
  });
}

// Opens a page. Its `finish()` closes it, and throws if it logged a warning or an error, or sent a
// request to another origin. It ignores the messages that match its optional argument.
export async function openPage(browser, origin, address = "/", options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, ...options });
  const page = await context.newPage();
  const problems = [];
  page.on("console", (message) => {
    if (message.type() === "error" || message.type() === "warning") problems.push(`console: ${message.text()}`);
  });
  page.on("pageerror", (error) => problems.push(`script: ${error}`));
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== origin) problems.push(`external request: ${request.url()}`);
  });
  const response = await page.goto(origin + address);
  assert.equal(response.status(), 200);
  page.finish = async (expected) => {
    assert.deepEqual(problems.filter((problem) => !expected?.test(problem)), []);
    await context.close();
  };
  return page;
}

// Returns all accessibility violations that axe-core finds. The page's content security policy
// forbids external scripts, so axe-core is injected through the debugging protocol.
export async function violations(page) {
  await page.evaluate(axe);
  const found = await page.evaluate(() => globalThis.axe.run());
  return found.violations
    .map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.html).join(" ").slice(0, 300)}`);
}

// Returns the ordinary words that a line break has split. Paths and addresses may be split.
function splitWords() {
  const split = [];
  const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
  const range = document.createRange();
  while (texts.nextNode()) {
    for (const word of texts.currentNode.data.matchAll(/(?<!\S)[A-Za-z]{2,14}(?!\S)/g)) {
      range.setStart(texts.currentNode, word.index);
      range.setEnd(texts.currentNode, word.index + word[0].length);
      if (new Set([...range.getClientRects()].map(({ top }) => top)).size > 1) split.push(word[0]);
    }
  }
  return split;
}

// Throws if the page is inaccessible or too wide, or has clipped text, a split word, a narrow column
// of sentences or Markdown's backticks.
export async function checkLayout(page, label) {
  assert.deepEqual(await violations(page), [], label);
  const wide = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  assert.ok(wide <= 0, `${label}: ${wide} pixels wider than the window`);
  const cramped = await page.locator("main :not(input, svg, svg *)").evaluateAll((all) => all
    .filter((one) => one.clientWidth > 0 && (
      (getComputedStyle(one).overflowX !== "visible" && one.scrollWidth > one.clientWidth) ||
      (one.matches(".reason") && one.clientWidth < 300)))
    .map((one) => one.outerHTML));
  assert.deepEqual(cramped, [], label);
  assert.deepEqual(await page.evaluate(splitWords), [], label);
  assert.doesNotMatch(await page.locator("body").innerText(), /`/, label);
}

// Saves a screenshot for the documentation if CLUSTERD_PICTURES names a folder.
export async function picture(page, name, options = {}) {
  const folder = process.env.CLUSTERD_PICTURES;
  if (folder) await page.screenshot({ path: path.join(folder, `${name}.png`), ...options });
}

export const PHONE = { width: 390, height: 844 };

// Checks the layout and saves a picture, at the width of a phone and at the present one.
export async function inspect(page, name) {
  const desktop = page.viewportSize();
  for (const [suffix, size] of [["-narrow", PHONE], ["", desktop]]) {
    await page.setViewportSize(size);
    await checkLayout(page, name + suffix);
    await picture(page, name + suffix, { fullPage: !name.startsWith("web-") });
  }
}

// Logs in, and returns the status of the first attempt that is not throttled.
export async function logIn(page, user, password) {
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

// Returns the what-if checkbox of a node. `kind` is "down" or "drain".
export function whatIfCheckbox(page, kind, node) {
  return page.locator(`#what-if input[name="${kind}"][value="${node}"]`);
}

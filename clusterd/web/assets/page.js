// Updates the page when the cluster changes, and follows links and forms without a full reload. The
// server renders all HTML, so the page also works without this script.
"use strict";

const PROBE_INTERVAL_MS = 3000;
const PROBE_TIMEOUT_MS = 5000;
const PAGE_TIMEOUT_MS = 30_000;
const IDLE_TIMEOUT_MS = 30 * 60_000; // Sessions::kIdleTimeout
const LAST_INPUT = "last-input"; // the key in localStorage, for all tabs

const offline = () => document.getElementById("offline");
const live = () => document.getElementById("live");
let busy = false;
let outdated = false;
let refreshedAt = 0;

const storedSession = () => JSON.parse(localStorage.getItem("login"))?.session ?? ""; // see login.js
// Like fetch(), for a GET request. The session decides which VMs the response has.
const read = (address, options) => fetch(address, { ...options, headers: { "Clusterd-Session": storedSession() } });
const isLoginPage = (page) => page.getElementById("login-required") !== null;

// Changes the element `old` to match `next`. Only the differences are applied, which preserves the
// focus, the text selection and expanded lists.
function patch(old, next) {
  if (old.isEqualNode(next) || old.hasAttribute("data-preserve")) return;
  const keeps = (name) => name === "open" && old.nodeName === "DETAILS";
  for (const { name } of [...old.attributes]) {
    if (!next.hasAttribute(name) && !keeps(name)) old.removeAttribute(name);
  }
  // A radio button that becomes the default would replace the user's choice.
  const overrides = (name) => name === "checked" && old.type === "radio" && old.form?.querySelector(`[name=${old.name}]:checked`);
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value && !overrides(name)) old.setAttribute(name, value);
  }
  const named = new Map([...old.children].filter((child) => child.id).map((child) => [child.id, child]));
  let place = old.firstChild;
  for (const child of [...next.childNodes]) {
    const similar = place && place.nodeName === child.nodeName && !place.id ? place : null;
    const found = child.id ? named.get(child.id) : similar;
    if (!found) {
      old.insertBefore(child, place);
      continue;
    }
    if (found === place) place = place.nextSibling;
    else old.insertBefore(found, place);
    if (found.nodeType === Node.ELEMENT_NODE) patch(found, child);
    else if (found.nodeValue !== child.nodeValue) found.nodeValue = child.nodeValue;
  }
  while (place) {
    const rest = place.nextSibling;
    if (!place.matches?.("body > canvas, #noVNC_mouse_capture_elem")) place.remove(); // noVNC owns these
    place = rest;
  }
}

// A browser loads a page without the session, so the first page may only have asked for a login. It
// then lacks some scripts of the real one.
function adopt(next) {
  const sources = (page) => [...page.scripts].map((script) => script.getAttribute("src"));
  const loaded = sources(document);
  const missing = isLoginPage(document) ? sources(next).filter((src) => !loaded.includes(src)) : [];
  document.title = next.title;
  patch(document.body, next.body);
  for (const src of missing) document.head.append(element("script", { src, async: false }));
}

// Sends one request at a time. A call during a request causes one more request afterwards.
async function refresh() {
  outdated = true;
  if (busy) return;
  busy = true;
  try {
    while (outdated) {
      outdated = false;
      refreshedAt = performance.now();
      const response = await read(location.href, { signal: AbortSignal.timeout(PAGE_TIMEOUT_MS) });
      // The page of a VM that was deleted has the status 404, and is shown like any other.
      if (!response.ok && response.status !== 404) throw new Error(await response.text());
      const next = new DOMParser().parseFromString(await response.text(), "text/html");
      if (!next.getElementById("source")) throw new Error("The response is not a page of clusterd");
      // After a logout, the scripts must not keep what they have read.
      if (isLoginPage(next) && !isLoginPage(document)) return location.reload();
      adopt(next);
      document.dispatchEvent(new Event("refreshed"));
      if (stream?.isOpen || stream?.needsLogin) markConnected();
    }
  } catch (error) {
    markDisconnected();
  } finally {
    busy = false;
  }
}

// Shows the current URL, and discards form input that belongs to the previous one.
async function show() {
  await refresh();
  for (const form of document.forms) form.reset();
  document.dispatchEvent(new Event("refreshed"));
}

async function visit(address) {
  history.pushState(null, "", address);
  await show();
  const target = document.getElementById(location.hash.slice(1));
  if (target) target.focus();
  else scrollTo(0, 0);
}

document.addEventListener("click", (event) => {
  const link = event.target.closest("a[href]");
  const plain = event.button === 0 && !(event.metaKey || event.ctrlKey || event.shiftKey || event.altKey);
  if (!link || !plain || link.origin !== location.origin || link.pathname !== location.pathname) return;
  if (link.search === location.search) return; // an anchor on this page
  event.preventDefault();
  visit(link.href);
});

document.addEventListener("submit", (event) => {
  if (event.target.method !== "get") return; // see actions.js
  // A field named "action" hides the property of that name.
  const address = new URL(event.target.getAttribute("action"), location.href);
  if (address.pathname !== location.pathname) return;
  event.preventDefault();
  address.search = new URLSearchParams([...new FormData(event.target)].filter(([, value]) => value));
  visit(address);
});

addEventListener("popstate", show);

function element(name, properties, ...children) {
  const made = Object.assign(document.createElement(name), properties);
  made.append(...children);
  return made;
}

// Returns a paragraph that leads to the same page on the other nodes. The content security policy
// forbids requests to them, so the script cannot know which of them respond.
function otherNodes(names) {
  if (/^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname)) {
    const port = location.port || (location.protocol === "https:" ? 443 : 80);
    // Any user of that node can bind the default port if `web_listen` has another one.
    const command = element("code", {}, `ssh -L ${port}:127.0.0.1:PORT ${names[0]}`);
    return element("p", {}, `Open the tunnel to another node (${names.join(", ")}), and this page reconnects: `, command,
      ". PORT is the port of web_listen on that node.");
  }
  const links = names.map((name) => {
    const address = new URL(location.href);
    address.hostname = name;
    return element("a", { href: address.href }, name);
  });
  return element("p", {}, "Open this page on another node:", ...links.flatMap((link) => [" ", link]));
}

// Outdated data must never appear to be current.
function markDisconnected() {
  if (live().className === "lost") return;
  live().className = "lost";
  document.title = `Disconnected - ${document.title}`;
  const { node, others } = document.getElementById("source").dataset;
  const since = new Date().toISOString().slice(11, 19);
  offline().replaceChildren(
    element("b", {}, `Disconnected from ${node} since ${since} UTC. The data is outdated.`),
    others ? otherNodes(others.split(" ")) : "");
}

function markConnected() {
  live().className = stream.isOpen ? "on" : "";
  offline().replaceChildren();
}

let stream = null;

// Refreshes the page after each change, until the stream ends. EventSource cannot send the session.
async function followEvents(own) {
  own.needsLogin = !own.session && document.body.hasAttribute("data-needs-login");
  if (own.needsLogin) return refresh();
  const response = await read(`${location.origin}/api/v1/events`, { signal: own.end.signal, cache: "no-store" });
  own.needsLogin = response.status === 401;
  if (own.needsLogin) return refresh();
  if (!response.ok) throw new Error(await response.text());
  own.isOpen = true;
  refresh(); // the state may have changed before it was opened
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ;) {
    const { done, value } = await reader.read();
    if (done) throw new Error("The stream has ended");
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    if (lines.includes("event: changed")) refresh();
  }
}

function listen() {
  stream?.end.abort();
  const own = { session: storedSession(), end: new AbortController(), isOpen: false, needsLogin: false };
  stream = own;
  if (document.hidden) return;
  followEvents(own).catch(() => {
    own.isOpen = false;
    if (!own.end.signal.aborted) markDisconnected(); // probe() opens the next stream
  });
}

// login.js calls this when the session may have changed.
function followSession() {
  if (stream.session !== storedSession()) listen();
}

// The requests of an open page keep the login at the proxy for single sign-on alive, so the page
// must end it.
let viaProxy = false;
const leaveProxy = () => location.assign("/sign-out"); // the proxy serves this path
let onAbandoned = leaveProxy; // login.js also ends the session
const isAbandoned = () => viaProxy && Date.now() - localStorage.getItem(LAST_INPUT) >= IDLE_TIMEOUT_MS;
const recordInput = () => localStorage.setItem(LAST_INPUT, Date.now());

// A host that loses power does not close the event stream, so only a request detects that. The
// first response after a disconnection opens a new stream.
async function probe() {
  try {
    if (isAbandoned()) return await onAbandoned();
    if (document.hidden) return;
    const response = await fetch("/icon.svg", { cache: "no-store", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    await response.text();
    if (response.headers.has("Clusterd-User")) viaProxy = true;
    if (!response.ok) markDisconnected();
    else if (live().className === "lost") listen();
    // Ages, progress and load change without a log entry, and so without an event.
    else if (stream.isOpen && performance.now() - refreshedAt >= PROBE_INTERVAL_MS / 2) refresh();
  } catch (error) {
    markDisconnected();
  } finally {
    setTimeout(probe, PROBE_INTERVAL_MS);
  }
}

document.addEventListener("visibilitychange", listen);
listen();
setTimeout(probe, PROBE_INTERVAL_MS);
for (const input of ["keydown", "pointerdown"]) addEventListener(input, () => (isAbandoned() ? onAbandoned() : recordInput()), true);
recordInput(); // the proxy has admitted this page, perhaps after a new login

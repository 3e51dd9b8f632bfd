// Updates the page when the cluster changes, and follows links and forms without a full reload. The
// server renders all HTML, so the page also works without this script.
"use strict";

const live = () => document.getElementById("live");
let busy = false;
let outdated = false;

// Changes the element `old` to match `next`. Only the differences are applied, which preserves the
// focus, the text selection and expanded lists.
function patch(old, next) {
  if (old.isEqualNode(next) || old.hasAttribute("data-preserve")) return;
  const keeps = (name) => name === "open" && old.nodeName === "DETAILS";
  for (const { name } of [...old.attributes]) {
    if (!next.hasAttribute(name) && !keeps(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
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
    place.remove();
    place = rest;
  }
}

// Sends one request at a time. A call during a request causes one more request afterwards.
async function refresh() {
  outdated = true;
  if (busy) return;
  busy = true;
  try {
    while (outdated) {
      outdated = false;
      const response = await fetch(location.href);
      if (!response.ok) throw new Error(await response.text());
      const next = new DOMParser().parseFromString(await response.text(), "text/html");
      document.title = next.title;
      patch(document.body, next.body);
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
}

async function visit(address) {
  history.pushState(null, "", address);
  await show();
  const target = document.getElementById(location.hash.slice(1));
  if (target) target.focus();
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
  event.preventDefault();
  const address = new URL(event.target.action);
  address.search = new URLSearchParams([...new FormData(event.target)].filter(([, value]) => value));
  visit(address);
});

document.addEventListener("keydown", (event) => {
  const close = document.querySelector("#vm .close");
  if (event.key === "Escape" && close) close.click();
});

addEventListener("popstate", show);

// Outdated data must never appear to be current.
function markDisconnected() {
  if (live().className === "lost") return;
  live().className = "lost";
  live().textContent = `Disconnected since ${new Date().toISOString().slice(11, 19)} UTC. The data is outdated.`;
}

let stream = null;
function listen() {
  if (stream) stream.close();
  stream = null;
  if (document.hidden) return;
  stream = new EventSource("/api/v1/events");
  stream.addEventListener("open", async () => {
    live().textContent = "";
    live().className = "on";
    refresh(); // the state may have changed before the stream was opened
  });
  stream.addEventListener("changed", refresh);
  stream.addEventListener("error", () => {
    markDisconnected();
    if (stream && stream.readyState === EventSource.CLOSED) setTimeout(listen, 5000);
  });
}
document.addEventListener("visibilitychange", listen);
listen();

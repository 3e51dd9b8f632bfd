// Shows the screen of a VM with noVNC, and reconnects after a migration or a restart. It runs after
// actions.js.
"use strict";

const CONSOLE_POLL_MS = 500;
const LONGEST_RETRY_MS = 30_000;
const STABLE_CONNECTION_MS = 60_000;
const MAX_ATTEMPTS = 10; // without a stable connection; they count against the user's audit quota
const RENEWAL_INTERVAL_MS = 60_000;
// Each attempt leaves an audit record, so none is made while the VM is in one of these states.
const STATES_WITHOUT_SCREEN = ["stopped", "failed", "pending", "preempted", "starting", "migrating"];

const viewer = byId("viewer");
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
let rfb = null;
let renewed = 0;

function showConsoleState(code, text) {
  if (viewer.dataset.code === code) return;
  viewer.dataset.code = code;
  viewer.querySelector("#viewer-status").replaceChildren(paragraph(text));
  for (const button of viewer.querySelectorAll("button")) button.disabled = code !== "connected";
}

// Resolves when the connection has ended, to whether it had been established.
function showScreen(RFB, ticket) {
  const address = `${location.origin.replace("http", "ws")}/api/v1/console?ticket=${ticket}`;
  rfb = new RFB(byId("screen"), address);
  rfb.scaleViewport = true;
  rfb.background = "none";
  rfb.addEventListener("connect", () => {
    showConsoleState("connected", "Connected. Click the screen to type.");
    if (document.activeElement === document.body) rfb.focus({ preventScroll: true });
  });
  return new Promise((resolve) => {
    rfb.addEventListener("disconnect", () => resolve(viewer.dataset.code === "connected"));
  });
}

async function keepConnected({ default: RFB }) {
  let failure = null; // a new login or a new state of the VM ends its delay
  let attempts = 0;
  for (; viewer.isConnected; await pause(CONSOLE_POLL_MS)) {
    const { vm, state } = byId("console").dataset;
    const situation = `${stored("login")?.session} ${state}`;
    if (failure?.situation !== situation) failure = { situation, delay: CONSOLE_POLL_MS, until: 0 };
    if (!stored("login")) {
      showConsoleState("no_login", "Log in as an operator to see the screen.");
    } else if (STATES_WITHOUT_SCREEN.includes(state)) {
      showConsoleState("waiting", "The screen appears when the VM is running.");
    } else if (!document.hidden && Date.now() >= failure.until) {
      if (++attempts > MAX_ATTEMPTS) {
        return byId("viewer-status").append(paragraph("Stopped after too many attempts. Reload the page to try again."));
      }
      const begun = Date.now();
      const reply = await post(`/vms/${vm}/console`);
      if (!reply.ticket) {
        showConsoleState(reply.code ?? "failed", reply.error);
      } else if (await showScreen(RFB, reply.ticket)) {
        showConsoleState("reconnecting", "The connection has ended. Reconnecting.");
        failure.delay = CONSOLE_POLL_MS;
        if (Date.now() - begun >= STABLE_CONNECTION_MS) attempts = 0;
      } else {
        showConsoleState("no_socket", "The WebSocket has failed. A proxy must forward it and keep the Host header.");
      }
      failure.delay = Math.min(2 * failure.delay, LONGEST_RETRY_MS);
      failure.until = reply.status >= 400 && reply.status < 500 ? Infinity : Date.now() + failure.delay;
    }
  }
}

// Only the user's input keeps the session open.
function renewSession() {
  if (!stored("login") || Date.now() - renewed < RENEWAL_INTERVAL_MS) return;
  renewed = Date.now();
  post("/renew");
}

for (const input of ["keydown", "pointerdown"]) viewer.addEventListener(input, renewSession, true);
byId("send-keys").addEventListener("click", () => {
  if (confirm("Send Ctrl+Alt+Del? This restarts most Linux guests.")) rfb.sendCtrlAltDel();
  rfb.focus();
});
byId("full-screen").hidden = !document.fullscreenEnabled;
byId("full-screen").addEventListener("click", () => byId("screen").requestFullscreen().then(() => rfb.focus()));

renewSession();
showConsoleState("connecting", "Connecting.");
import("/novnc/core/rfb.js").then(keepConnected, () =>
  showConsoleState("no_novnc", "Cannot load noVNC. Install the package `novnc` on this node, and reload the page."));

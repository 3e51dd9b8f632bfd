// The login and the actions; it runs after page.js. The session is sent in a header and never in a
// cookie, so neither another site nor another port of this host can use it (decision 0107).
"use strict";

const SESSION_CHECK_MS = 15_000;
const TASK_POLL_MS = 1000;

const byId = (id) => document.getElementById(id);
const stored = (key) => JSON.parse(sessionStorage.getItem(key));
const store = (key, value) => sessionStorage.setItem(key, JSON.stringify(value));

// Returns the members of the JSON response and its `status`, which is 0 if there was no response.
async function post(path, body = {}) {
  const session = stored("login")?.session ?? "";
  let reply;
  try {
    const headers = { "Content-Type": "application/json", "Clusterd-Session": session };
    const response = await fetch(`${location.origin}/api/v1${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    const isJson = response.headers.get("Content-Type") === "application/json";
    reply = { ...(isJson ? await response.json() : { error: await response.text() }), status: response.status };
  } catch (error) {
    return { status: 0, error: "The node did not respond. Check the status before you try again." };
  }
  if (reply.code === "api_session_ended" && session === stored("login")?.session) {
    setLogin(null);
    showResult({ tone: "warn", code: reply.code, title: reply.error });
  }
  return reply;
}

// This only selects the visible buttons. The server checks every action.
function setLogin(login) {
  store("login", login);
  const labels = Object.entries(login?.vm_selector ?? {}).map(([key, values]) => `${key}=${values.join("|")}`);
  const scope = labels.length ? ` for ${labels.join(", ")}` : "";
  document.documentElement.dataset.role = login?.role ?? "";
  document.documentElement.toggleAttribute("data-limited", labels.length > 0);
  byId("identity").textContent = login ? `${login.user} (${login.role}${scope})` : "";
}

function paragraph(text) {
  return element("p", {}, ...text.split("`").map((part, i) => (i % 2 ? element("code", {}, part) : part)));
}

let shownResult = null;

// Shows the outcome of an action, or nothing for null. A task is followed until it has ended.
function showResult(result) {
  shownResult = result;
  const box = byId("result");
  box.className = result?.tone ?? "";
  box.dataset.code = result?.code ?? "";
  if (!result) return box.replaceChildren();
  box.replaceChildren(
    element("div", {}, element("b", {}, result.title), ...(result.lines ?? []).map(paragraph)),
    element("button", { onclick: () => showResult(null) }, "Close"));
  if (result.task) follow(result);
}

async function follow(result) {
  const progress = byId("result").firstChild.appendChild(element("p", { className: "quiet" }));
  while (shownResult === result) {
    const task = await fetch(`${location.origin}/api/v1/tasks/${result.task}`, { signal: AbortSignal.timeout(PAGE_TIMEOUT_MS) })
      .then((response) => response.json())
      .then(({ tasks, synced }) => (synced ? tasks[0] : null))
      .catch(() => null);
    if (task?.ended && shownResult === result) {
      const tone = { succeeded: "ok", failed: "bad" }[task.result] ?? "warn";
      const lines = [`Task ${task.id}: ${task.result}`, ...task.notices.map(({ message }) => message), ...result.lines];
      return showResult({ tone, code: task.result, title: result.title, lines });
    }
    patch(progress, paragraph(`Task ${result.task}: ${task?.detail?.message ?? task?.state ?? "its state is unknown"}`));
    await new Promise((resolve) => setTimeout(resolve, TASK_POLL_MS));
  }
}

let acting = false;

// Sends the action that the data attributes of a button or a form describe.
async function act({ post: path, title, back }, body) {
  if (acting) return;
  if (!stored("login")) return openLogin();
  if (live().className === "lost") {
    return showResult({ tone: "bad", code: "disconnected", title, lines: ["Not sent, because this page is outdated."] });
  }
  acting = true;
  showResult({ tone: "busy", title, lines: ["Waiting for the cluster."] });
  const reply = await post(path, body);
  acting = false;
  if (reply.status !== 202) {
    const rejected = (reply.status >= 400 && reply.status < 500) || reply.status === 503;
    const lines = [`${rejected ? "Rejected" : "The result is unknown"}: ${reply.error}`];
    return showResult({ tone: rejected ? "bad" : "warn", code: reply.code, title, lines });
  }
  const lines = reply.notices.filter(({ code }) => !code.startsWith("task_")).map(({ message }) => message);
  if (!reply.task) lines.unshift("The cluster has accepted the command.");
  const result = { tone: "busy", code: "accepted", title, lines, task: reply.task };
  if (!back) return showResult(result);
  store("result", result);
  location.replace(back);
}

function openLogin() {
  // The server would reject the password, but only after it has crossed the network.
  if (!isSecureContext) {
    const lines = ["Set `web_config` in clusterd.yaml, or use an SSH tunnel."];
    return showResult({ tone: "bad", code: "clear_text", title: "A login requires TLS", lines });
  }
  byId("login-error").textContent = "";
  byId("login").showModal();
}

async function logIn(fields) {
  byId("login-error").textContent = "";
  const reply = await post("/login", fields);
  if (reply.status !== 200) {
    byId("login-error").textContent = reply.error;
    return;
  }
  setLogin({ ...reply, user: fields.user });
  showResult(null);
  byId("login").close();
}

async function logOut() {
  await post("/logout");
  setLogin(null);
  showResult(null);
}

function checkSession() {
  setLogin(stored("login"));
  if (stored("login") && !document.hidden) post("/whoami");
}

byId("log-in").addEventListener("click", openLogin);
byId("log-out").addEventListener("click", logOut);
byId("login-close").addEventListener("click", () => byId("login").close());
byId("login").addEventListener("close", () => byId("login").firstElementChild.reset());

document.addEventListener("click", (event) => {
  const button = event.target.closest("button[data-post]");
  if (button) act(button.dataset, {});
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.method !== "dialog") return;
  event.preventDefault();
  const fields = Object.fromEntries(new FormData(form));
  if (form.dataset.post) act(form.dataset, fields);
  else logIn(fields);
});

showResult(stored("result"));
store("result", null);
checkSession();
document.addEventListener("visibilitychange", checkSession);
setInterval(checkSession, SESSION_CHECK_MS);

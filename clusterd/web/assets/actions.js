// The actions; it runs after page.js. login.js manages the session that they send.
"use strict";

const TASK_POLL_MS = 1000;
const MAX_TASK_MISSES = 5; // one response may come from a cache that is older than the task

const byId = (id) => document.getElementById(id);
const storageOf = (key) => (key === "login" ? localStorage : sessionStorage); // tabs share the login
const stored = (key) => JSON.parse(storageOf(key).getItem(key));
const store = (key, value) => storageOf(key).setItem(key, JSON.stringify(value));

// Returns the members of the JSON response and its `status`, which is 0 if there was no response.
async function post(path, body = {}, signal = null) {
  const session = stored("login")?.session ?? "";
  let reply;
  try {
    const headers = { "Content-Type": "application/json", "Clusterd-Session": session };
    const response = await fetch(`${location.origin}/api/v1${path}`, { method: "POST", headers, body: JSON.stringify(body), signal });
    const isJson = response.headers.get("Content-Type") === "application/json";
    reply = { ...(isJson ? await response.json() : { error: await response.text() }), status: response.status };
  } catch (error) {
    return { status: 0, error: "The node did not respond. Check the status before you try again." };
  }
  if (reply.code === "api_session_ended" && session === stored("login")?.session) onSessionEnded(reply);
  return reply;
}

function paragraph(text) {
  return element("p", {}, ...text.split("`").map((part, i) => (i % 2 ? element("code", {}, part) : part)));
}

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// ---- Following tasks ----

// Each is {id, show, isWanted, misses}. Several may follow one task.
const followers = new Set();
let polling = false;

// Returns {tasks} if this node knows the current tasks, and otherwise {problem}.
async function readTasks(ids) {
  const path = ids.length === 1 ? `/tasks/${ids[0]}` : "/tasks";
  try {
    const response = await read(`${location.origin}/api/v1${path}`, { signal: AbortSignal.timeout(PAGE_TIMEOUT_MS) });
    if (response.status === 401) return { problem: "log in to see its state" };
    const { tasks, synced, code } = await response.json();
    if (code === "task_unknown") return { tasks: [] };
    return synced ? { tasks } : { problem: "this node is not synced, so its state is unknown" };
  } catch (error) {
    return { problem: "this node does not respond, so its state is unknown" };
  }
}

const toneOfResult = (result) => ({ succeeded: "ok", failed: "bad" })[result] ?? "warn";
const messagesOf = (notices) => notices.map(({ message }) => message);

// Returns {tone, code, lines, ended}. A task that is `kept` has its result, and only awaits cleanup.
function stateOfTask(follower, { tasks, problem }) {
  const line = (text) => `Task ${follower.id}: ${text}`;
  const task = tasks?.find(({ id }) => id === follower.id);
  if (tasks) follower.misses = task ? 0 : follower.misses + 1;
  if (follower.misses >= MAX_TASK_MISSES) {
    return { tone: "warn", code: "task_unknown", lines: [line("it is no longer listed. The page Events has its result")], ended: true };
  }
  if (task?.ended || task?.state === "kept") {
    return { tone: toneOfResult(task.result), code: task.result, lines: [line(task.result), ...messagesOf(task.notices)], ended: true };
  }
  return { tone: problem ? "warn" : "busy", code: "accepted", lines: [line(problem ?? task?.detail?.message ?? task?.state ?? "accepted")] };
}

// Calls `show` with each state of a task, until it has ended or `isWanted` returns false. One
// request serves all tasks.
async function followTask(id, show, isWanted = () => true) {
  followers.add({ id, show, isWanted, misses: 0 });
  if (polling) return;
  polling = true;
  while (followers.size > 0) {
    const asking = [...followers];
    const known = await readTasks([...new Set(asking.map((one) => one.id))]);
    for (const follower of asking) {
      const state = follower.isWanted() && stateOfTask(follower, known);
      if (!state || state.ended) followers.delete(follower);
      if (state) follower.show(state);
    }
    await sleep(TASK_POLL_MS);
  }
  polling = false;
}

// ---- One action ----

let shownResult = null;

// Shows the outcome of an action, or nothing for null. A task is followed until it has ended, also
// on the next pages of this tab.
function showResult(result) {
  shownResult = result;
  store("result", result?.task ? result : null);
  const box = byId("result");
  box.className = result?.tone ?? "";
  box.dataset.code = result?.code ?? "";
  if (!result) return box.replaceChildren();
  box.replaceChildren(
    element("div", {}, element("b", {}, result.title), ...(result.lines ?? []).map(paragraph)),
    element("button", { onclick: () => showResult(null) }, "Close"));
  if (result.task) follow(result);
}

function follow(result) {
  const progress = byId("result").firstChild.appendChild(element("div", { className: "quiet" }, paragraph(`Task ${result.task}`)));
  followTask(result.task, ({ tone, code, lines, ended }) => {
    if (ended) showResult({ tone, code, title: result.title, lines: [...lines, ...result.lines] });
    else patch(progress.firstChild, paragraph(lines[0]));
  }, () => shownResult === result);
}

let acting = false;

// Returns whether an action may be sent now, and otherwise shows what prevents it.
function mayAct(title) {
  const outdated = live().className === "lost";
  if (!stored("login")) openLogin();
  else if (outdated) showResult({ tone: "bad", code: "disconnected", title, lines: ["Not sent, because this page is outdated."] });
  return Boolean(stored("login")) && !outdated;
}

// Returns {tone, code, lines, task} for the reply to an action. It is final unless it has a task.
function outcomeOf({ status, code, error, task, result, notices }) {
  if (status !== 202) {
    const rejected = (status >= 400 && status < 500) || status === 503;
    return { tone: rejected ? "bad" : "warn", code: code ?? "unknown", lines: [`${rejected ? "Rejected" : "The result is unknown"}: ${error}`] };
  }
  const lines = messagesOf(notices.filter((notice) => !notice.code.startsWith("task_")));
  if (task) return { tone: "busy", code: "accepted", lines, task };
  const first = result ? `Result: ${result}` : "The cluster has accepted the command, but reports no result. Check the status";
  return { tone: toneOfResult(result), code: result ?? "unknown", lines: [first, ...lines] };
}

// Sends the action that the data attributes of a button or a form describe.
async function act({ post: path, title, back }, body) {
  if (acting || !mayAct(title)) return;
  acting = true;
  showResult({ tone: "busy", title, lines: ["Waiting for the cluster."] });
  const reply = await post(path, body);
  acting = false;
  const result = { ...outcomeOf(reply), title };
  if (reply.status !== 202 || !back) return showResult(result);
  store("result", result);
  location.replace(back);
}

document.addEventListener("click", (event) => {
  const button = event.target.closest("button[data-post]");
  if (button) act(button.dataset, {});
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.method !== "dialog") return;
  event.preventDefault();
  const fields = Object.fromEntries(new FormData(form));
  // A target that has been disabled since its choice must not turn into "the best node".
  for (const { name, value } of form.querySelectorAll("[type=radio]:checked")) fields[name] = value;
  if (form.dataset.post) act(form.dataset, fields);
});

showResult(stored("result"));

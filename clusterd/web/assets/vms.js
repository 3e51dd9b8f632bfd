// The parts of the pages of VMs that the server cannot render: the selection and its results, and the
// YAML. It runs after page.js, and its handlers also use actions.js.
"use strict";

// These rejections end when other commands of the user or the cluster have ended.
const BUSY_CODES = ["control_too_many_commands", "task_too_many_commands"];
const BUSY_RETRIES = 10;
const BUSY_PAUSE_MS = 2000;

const find = (selector) => document.querySelector(selector);
const findAll = (selector) => [...document.querySelectorAll(selector)];

// ---- The selection in the table of VMs ----

// The names outlive their rows, which sorting, paging, a filter or a change of state can remove.
const selectedVms = new Set();
const vmBoxes = () => findAll("#vms [name=vm]");

function showSelection() {
  const form = find("#selection");
  if (!form) return;
  const boxes = vmBoxes();
  for (const box of boxes) box.checked = selectedVms.has(box.value);
  const [count, shown] = [selectedVms.size, boxes.filter((box) => box.checked).length];
  const tooMany = count > Number(form.dataset.limit);
  let text = count ? `${count} selected` : "Select VMs to act on them";
  if (shown < count) text += `, ${count - shown} not on this page`;
  if (tooMany) text += `. Select at most ${form.dataset.limit}`;
  if (find("#selected").textContent !== text) find("#selected").textContent = text;
  for (const button of findAll("#selection [name=action]")) button.disabled = count === 0 || tooMany;
  find("#clear-selection").disabled = count === 0;
  Object.assign(find("#select-all"), { checked: shown > 0 && shown === boxes.length, indeterminate: shown > 0 && shown < boxes.length });
}

function selectVms(boxes, checked) {
  for (const { value } of boxes) {
    if (checked) selectedVms.add(value);
    else selectedVms.delete(value);
  }
  showSelection();
}

document.addEventListener("change", ({ target }) => {
  if (target.id === "select-all") selectVms(vmBoxes(), target.checked);
  else if (target.matches("#vms [name=vm]")) selectVms([target], target.checked);
});

document.addEventListener("click", ({ target }) => {
  if (target.id !== "clear-selection") return;
  selectedVms.clear();
  showSelection();
});

document.addEventListener("formdata", ({ target, formData }) => {
  if (target.id !== "selection") return;
  formData.delete("vm");
  for (const name of selectedVms) formData.append("vm", name);
});

// ---- The results of a selection ----

function showOutcome(cell, { tone, code, lines }) {
  const text = lines.join(". ");
  if (cell.dataset.text === text) return;
  cell.className = `outcome ${tone}`;
  Object.assign(cell.dataset, { code, text });
  cell.replaceChildren(paragraph(text));
}

async function postRow(cell) {
  const { path, to } = cell.dataset;
  for (let retries = 0; ; retries += 1) {
    const reply = await post(path, to ? { to } : {});
    if (!BUSY_CODES.includes(reply.code) || retries === BUSY_RETRIES) return reply;
    showOutcome(cell, { tone: "busy", code: "sent", lines: ["Waiting for other commands to end"] });
    await sleep(BUSY_PAUSE_MS);
  }
}

// Sends the action of one row, and follows its task. Returns whether the next row should be sent.
async function sendRow(cell) {
  showOutcome(cell, { tone: "busy", code: "sent", lines: ["Waiting for the cluster"] });
  const reply = await postRow(cell);
  // Nothing has changed, and the other rows would fail in the same way.
  if ([401, 503].includes(reply.status) || reply.code === "api_session_ended" || BUSY_CODES.includes(reply.code)) {
    showOutcome(cell, { tone: "warn", code: "unsent", lines: [`Not sent: ${reply.error}`] });
    return false;
  }
  // The VM has arrived with its affinity group.
  const outcome = reply.code === "migrate_already_on_node"
    ? { tone: "ok", code: "succeeded", lines: [`It has already moved to ${cell.dataset.to}`] }
    : outcomeOf(reply);
  const { task, lines: warnings } = outcome;
  showOutcome(cell, task ? { ...outcome, lines: [`Task ${task}`, ...warnings] } : outcome);
  if (task) followTask(task, (state) => showOutcome(cell, { ...state, lines: [...state.lines, ...warnings] }));
  return reply.status !== 0;
}

// Each VM has its own command, so a rejection of one does not affect the others. A command returns
// as soon as its task is open, so sending them one by one is fast, and keeps the forecast's order.
async function runBatch() {
  const button = find("#decision .primary");
  if (!button || button.disabled || !mayAct(find("#confirm h2").textContent)) return;
  const queue = findAll("#batch :is([data-code=planned], [data-code=unsent])");
  // The forecast for the new states of the VMs must not replace the results.
  for (const part of findAll("#batch .outcome, #batch-heading, #decision")) part.toggleAttribute("data-preserve", true);
  find("#batch-heading").textContent = "Result";
  button.disabled = true;
  for (const cell of queue) showOutcome(cell, { tone: "quiet", code: "queued", lines: ["Not sent yet. Keep this page open"] });
  for (const cell of queue) {
    if (!await sendRow(cell)) break;
  }
  for (const cell of findAll("#batch [data-code=queued]")) showOutcome(cell, { tone: "warn", code: "unsent", lines: ["Not sent"] });
  const unsent = findAll("#batch [data-code=unsent]").length;
  if (unsent > 0) Object.assign(button, { disabled: false, textContent: `Send the remaining ${unsent}` });
}

document.addEventListener("submit", ({ target }) => {
  if (target.matches(".batch")) runBatch();
});

// ---- YAML ----

// Each request leaves an audit record, so the text is not updated by itself.
document.addEventListener("click", async ({ target }) => {
  if (target.id !== "show-yaml") return;
  const reply = await post(`/vms/${target.dataset.vm}/yaml`);
  if (reply.status !== 202) return showResult({ tone: "bad", code: reply.code, title: "Cannot show the YAML", lines: [reply.error] });
  const text = element("pre", {}, element("code", {}, reply.yaml));
  find("#yaml-text pre")?.remove();
  find("#yaml-text").prepend(text);
  target.textContent = "Reload";
});

// The browser restores the checkboxes after "Back".
const adoptCheckedVms = () => selectVms(vmBoxes().filter((box) => box.checked), true);
document.addEventListener("refreshed", showSelection);
addEventListener("pageshow", adoptCheckedVms);
adoptCheckedVms();

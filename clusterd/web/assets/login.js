// The login, the change of the password, and single sign-on; it runs after actions.js. All tabs of
// one origin share the session in localStorage. It is sent in a header and never in a cookie, so
// neither another site nor another port of this host can use it (docs/design/access.md#sessions).
"use strict";

const SESSION_CHECK_MS = 15_000;
const LOGOUT_TIMEOUT_MS = 10_000;

const loginForm = byId("login").firstElementChild;
const loginError = byId("login-error");
const passwordButton = element("button", { id: "change-password", hidden: true }, "Change password");
let signedOut = false; // then only a new page, which has passed the proxy, signs on again

// This only selects the visible buttons. The server checks every action.
function showLogin() {
  const login = stored("login");
  if (login?.by_proxy) viaProxy = true;
  const labels = Object.entries(login?.vm_selector ?? {}).map(([key, values]) => `${key}=${values.join("|")}`);
  // A user of the proxy can have several selectors.
  const scope = labels.length ? ` for ${login.by_proxy ? "some VMs" : labels.join(", ")}` : "";
  document.documentElement.dataset.role = login?.role ?? "";
  document.documentElement.toggleAttribute("data-limited", labels.length > 0);
  byId("identity").textContent = login ? `${login.user} (${login.role}${scope})` : "";
  passwordButton.hidden = !login || login.by_proxy || byId("account").hasAttribute("data-read-only");
  byId("login-required")?.toggleAttribute("hidden", Boolean(login));
  followSession();
  // The YAML of a VM can contain secrets.
  if (login?.role !== "administrator") document.querySelector("#yaml-text pre")?.remove();
}

function setLogin(reply) {
  store("login", reply && { ...reply, user: reply.name.replace(/^\S+ /, "") });
  showLogin();
}

// Opens a session if this page has come through the trusted proxy, and returns whether it has.
async function signOn() {
  const response = await fetch(`${location.origin}/login.js`, { method: "HEAD", cache: "no-store" }).catch(() => null);
  if (!response?.headers.has("Clusterd-User")) return false;
  viaProxy = true;
  const reply = await post("/login");
  // Another tab may have been faster.
  if (reply.status === 200) {
    if (stored("login")?.name !== reply.name) setLogin(reply);
  } else if (!stored("login")) {
    showResult({ tone: "bad", code: reply.code, title: "Single sign-on has failed", lines: [reply.error] });
  }
  return true;
}

let sessionWasValid = false;

// post() calls this when the server rejects the stored session.
async function onSessionEnded({ code, error }) {
  if (isAbandoned()) return logOut();
  setLogin(null);
  if (!signedOut && await signOn()) return;
  // The result of a long task matters more, and the header shows the missing login.
  if (sessionWasValid && !stored("login") && !shownResult?.task) showResult({ tone: "warn", code, title: error });
}

async function checkSession() {
  if (isAbandoned()) return logOut();
  showLogin();
  const login = stored("login");
  if (!login || document.hidden) return;
  const reply = await post("/whoami");
  if (reply.status !== 200 || stored("login")?.session !== login.session) return;
  sessionWasValid = true;
  // The groups of a user of the proxy can change during a session.
  const changed = (key) => JSON.stringify(reply[key]) !== JSON.stringify(login[key]);
  if (changed("role") || changed("vm_selector")) setLogin({ ...login, ...reply });
}

// Both forms use the same dialog, and the same place for errors.
function openForm(form) {
  loginError.textContent = "";
  form.querySelector(".choice").before(loginError);
  byId("login").replaceChildren(form);
  byId("login").showModal();
}

async function openLogin() {
  // The server would reject the password, but only after it has crossed the network.
  if (!isSecureContext) {
    const lines = ["Set `web_config` in clusterd.yaml, or use an SSH tunnel."];
    return showResult({ tone: "bad", code: "clear_text", title: "A login requires TLS", lines });
  }
  if (!await signOn()) openForm(loginForm);
}

function showFormError({ code, error }) {
  loginError.dataset.code = code ?? "";
  loginError.textContent = error;
}

async function logIn(fields) {
  const reply = await post("/login", fields);
  if (reply.status !== 200) return showFormError(reply);
  sessionWasValid = true;
  setLogin(reply);
  if (!shownResult?.task) showResult(null);
  byId("login").close();
}

// Without a reply the session stays valid, so the page keeps it for another attempt. A session of the
// proxy is useless after the logout there, whose failure the browser shows.
async function logOut() {
  signedOut = true;
  showResult({ tone: "busy", code: "logging_out", title: "Logging out" });
  const sent = post("/logout", {}, AbortSignal.timeout(LOGOUT_TIMEOUT_MS));
  if (viaProxy) setLogin(null);
  const { status, code } = await sent;
  if (viaProxy) return leaveProxy();
  if (status !== 200 && code !== "api_session_ended" && stored("login")) {
    const lines = ["The node has not confirmed the logout, so your session may still be valid. Try again."];
    return showResult({ tone: "bad", code: "logout_failed", title: "You are still logged in", lines });
  }
  setLogin(null);
  showResult(null);
}

// The change ends all sessions of the user, so that a stolen copy of this one is useless too.
async function changePassword({ user, password, new_password, repeated }) {
  if (new_password !== repeated) return showFormError({ code: "differ", error: "The new passwords differ" });
  const reply = await post("/password", { password, new_password });
  if (reply.status !== 200) return showFormError(reply);
  setLogin(null);
  await logIn({ user, password: new_password });
  byId("login").close();
  const lines = reply.notices.filter(({ code }) => code !== "credential_password_changed").map(({ message }) => message);
  lines.push(stored("login") ? "Your other sessions have ended." : "Log in again.");
  showResult({ tone: "ok", code: "password_changed", title: "Your password has been changed", lines });
}

function handleSubmit(form, send) {
  let sending = false;
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (sending) return;
    sending = true;
    loginError.textContent = "";
    await send(Object.fromEntries(new FormData(form)));
    sending = false;
  });
  return form;
}

function openPasswordForm() {
  const field = (label, name, autocomplete, more) =>
    element("label", {}, `${label} `, element("input", { name, type: "password", required: true, autocomplete, ...more }));
  openForm(handleSubmit(element("form", { method: "dialog" },
    element("h2", { id: "login-title" }, "Change your password"),
    // A password manager needs this field to find its entry.
    field("User", "user", "username", { type: "text", readOnly: true, value: stored("login").user }),
    field("Current password", "password", "current-password", { autofocus: true }),
    field("New password (at least 12 characters)", "new_password", "new-password"),
    field("Repeat the new password", "repeated", "new-password"),
    element("p", { className: "choice" },
      element("button", { className: "primary" }, "Change password"),
      element("button", { type: "button", onclick: () => byId("login").close() }, "Cancel"))), changePassword));
}

handleSubmit(loginForm, logIn);
byId("log-out").before(passwordButton, " ");
passwordButton.addEventListener("click", openPasswordForm);
byId("log-in").addEventListener("click", openLogin);
byId("log-out").addEventListener("click", logOut);
byId("login-close").addEventListener("click", () => byId("login").close());
byId("login").addEventListener("close", () => byId("login").firstElementChild.reset());

// Another tab has logged in or out.
addEventListener("storage", ({ key }) => {
  if (key === LAST_INPUT) return;
  if (stored("login") && loginForm.isConnected) byId("login").close();
  if (stored("login") && shownResult?.code === "api_session_ended") showResult(null);
  checkSession();
});
onAbandoned = logOut;
document.addEventListener("visibilitychange", checkSession);
setInterval(checkSession, SESSION_CHECK_MS);
checkSession();
if (!stored("login")) signOn();
else if (isLoginPage(document)) post("/renew"); // a user who only reads has no other action

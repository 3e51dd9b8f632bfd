// The restore points on the page of a VM, and the chosen point in the confirmation of a restore.
// The cluster state does not list them, so the server gives each repository a version in
// `data-listings` (view_points.h), and this script lists a repository again when that changes.
/* global element, read, storedSession */
"use strict";

// The scripts of a page share their global names, so this one declares none.
(() => {
  const SHOWN_POINTS = 7;
  const TIMEOUT_MS = 40_000; // longer than PointApi::kTimeout
  const PAUSE_MS = 2000; // after each listing, however often the version changes
  const RETRY_MS = 30_000;
  const MAX_AGE_MS = 5 * 60_000; // a backup server may remove points without a job of the cluster
  const PARALLEL_LISTINGS = 2; // the page needs the other connections of the browser

  /**
   * @typedef {{id: string, uuid: string, name: ?string, repository: string, time: string,
   *   consistency: string, complete: boolean, disks: {target: string, state: string}[]}} Point
   * @typedef {{points?: Point[], code?: string, error?: string}} Reply
   * @typedef {{version: string, reply: ?Reply, busy: boolean, at: number}} Listing
   */

  /** @type {Map<string, Listing>} by repository */
  const listings = new Map();

  /** @param {string} selector @returns {?HTMLElement} */
  const part = (selector) => document.querySelector(selector);

  /** @param {string} vm @param {string} repository @returns {Promise<Reply>} */
  async function readPoints(vm, repository) {
    try {
      const query = new URLSearchParams({ vm, repository });
      const response = await read(`${location.origin}/api/v1/restore-points?${query}`, { signal: AbortSignal.timeout(TIMEOUT_MS) });
      return await response.json();
    } catch {
      return { code: "no_response", error: "The node did not respond" };
    }
  }

  /** @param {Listing} listing @param {string} version */
  function isDue(listing, version) {
    if (listing.busy) return false;
    if (!listing.reply) return true;
    const lifetime = listing.reply.points ? MAX_AGE_MS : RETRY_MS;
    return performance.now() - listing.at >= (listing.version === version ? lifetime : PAUSE_MS);
  }

  /**
   * Starts the listings that are due. Each repository has its own request, so that one that fails
   * does not hide the points of the others.
   * @param {string} vm @param {Map<string, string>} versions by repository
   */
  function renew(vm, versions) {
    for (const [repository, ofRepository] of versions) {
      const version = `${ofRepository} ${storedSession()}`; // another login may see other points
      const listing = listings.get(repository) ?? { version, reply: null, busy: false, at: 0 };
      listings.set(repository, listing);
      const running = [...listings.values()].filter(({ busy }) => busy).length;
      if (running >= PARALLEL_LISTINGS || !isDue(listing, version)) continue;
      Object.assign(listing, { version, busy: true });
      readPoints(vm, repository).then((reply) => {
        Object.assign(listing, { reply, busy: false, at: performance.now() });
        update();
      });
    }
  }

  /** @returns {Map<string, string>} by repository */
  function readVersions() {
    const words = (part("[data-listings]")?.dataset.listings ?? "").split(" ").filter(Boolean);
    return new Map(words.map((word) => [word.split(":")[0], word]));
  }

  /** @param {string} time */
  const dateOf = (time) => `${time.slice(0, 10)} ${time.slice(11, 19)} UTC`;

  /** @param {Point} point @param {string} state */
  const targetsOf = (point, state) => point.disks.filter((disk) => disk.state === state).map(({ target }) => target).join(", ");

  /** @param {string} name @param {string} code @param {string} className @param {string} text */
  function coded(name, code, className, text) {
    const made = element(name, { className }, text);
    made.dataset.code = code;
    return made;
  }

  /** @type {WeakMap<HTMLElement, string>} */
  const shown = new WeakMap();

  /**
   * Returns whether `box` does not show `data` yet. Replacing equal content would move the focus.
   * @param {HTMLElement} box @param {unknown} data
   */
  function isNewIn(box, data) {
    const before = shown.get(box);
    shown.set(box, JSON.stringify(data));
    return before !== shown.get(box);
  }

  /** @param {string} vm @param {Point} point */
  function pointRow(vm, point) {
    const facts = [point.name, point.repository, point.consistency.replaceAll("_", " "), targetsOf(point, "stored")].filter(Boolean).join(", ");
    const query = new URLSearchParams({ repository: point.repository, point: point.id });
    const restore = element("a", { href: `/confirm/vms/${vm}/restore?${query}` }, "Restore\u2026");
    restore.dataset.needs = "administrator";
    const row = element("li", {},
      element("div", {}, element("b", {}, dateOf(point.time)), " ", element("span", { className: "quiet" }, facts),
        point.complete ? "" : coded("span", "incomplete", "reason", `The point lacks ${targetsOf(point, "missing")}.`)),
      element("span", { className: "actions" }, restore));
    Object.assign(row.dataset, { point: point.id, repository: point.repository });
    return row;
  }

  /** @param {HTMLElement} section @param {HTMLElement} box */
  function showList(section, box) {
    const { vm = "", uuid } = section.dataset;
    const versions = readVersions();
    renew(vm, versions);
    const replies = [...versions.keys()].map((repository) => ({ repository, reply: listings.get(repository)?.reply }));
    if (!isNewIn(box, [uuid, replies])) return;
    // The name also finds the points of an earlier VM, which must not be offered for this one.
    const points = replies.flatMap(({ reply }) => reply?.points ?? []).filter((point) => point.uuid === uuid)
      .sort((a, b) => b.time.localeCompare(a.time));
    const unlisted = replies.filter(({ reply }) => !reply?.points).map(({ repository, reply }) => (reply
      ? coded("p", reply.code ?? "unknown", "reason", `The restore points in ${repository} cannot be listed. ${reply.error}`)
      : coded("p", "reading", "quiet", `Reading ${repository}\u2026`)));
    /** @param {Point[]} some */
    const list = (some) => element("ul", { className: "groups rows" }, ...some.map((point) => pointRow(vm, point)));
    const older = points.slice(SHOWN_POINTS);
    const open = box.querySelector("details")?.open ?? false;
    box.replaceChildren(
      points.length ? list(points.slice(0, SHOWN_POINTS)) : "",
      older.length ? element("details", { open }, element("summary", {}, `Show ${older.length} older`), list(older)) : "",
      ...unlisted,
      points.length || unlisted.length ? "" : coded("p", "empty", "", "The VM has no restore points."));
  }

  /** @param {Point} point @param {string} vm */
  function lossForecast(point, vm) {
    const [kept, missing] = [targetsOf(point, "excluded"), targetsOf(point, "missing")];
    return [
      coded("p", "data_lost", "danger", `Everything written to ${targetsOf(point, "stored")} since ${dateOf(point.time)} will be lost.`),
      coded("p", "same_targets", "", "The restore is rejected if a disk has changed its target since then."),
      kept ? coded("p", "disks_kept", "", `The point excludes ${kept}, so that data will not change.`) : "",
      missing ? coded("p", "incomplete", "", `The point lacks ${missing}. The restore is rejected if ${vm} has such a disk now.`) : ""];
  }

  /**
   * A restore can be confirmed only while its forecast names the data that is lost.
   * @param {HTMLElement} box
   */
  function showChosen(box) {
    const { vm = "", repository = "", point: id } = box.dataset;
    renew(vm, new Map([[repository, readVersions().get(repository) ?? ""]]));
    const reply = listings.get(repository)?.reply;
    const point = reply?.points?.find((one) => one.id === id);
    if (!isNewIn(box, [Boolean(reply), reply?.error, point])) return;
    part("#decision .primary")?.toggleAttribute("disabled", !point);
    if (!reply) return;
    const absent = reply.error ?? `${vm} has no restore point ${id} in ${repository}.`;
    box.replaceChildren(...point ? lossForecast(point, vm) : [coded("p", reply.code ?? "api_unknown_point", "danger", absent)]);
  }

  function update() {
    const [section, list, chosen] = ["#restore-points", "#point-list", "#chosen-point"].map(part);
    if (section && list) showList(section, list);
    if (chosen) showChosen(chosen);
  }

  document.addEventListener("refreshed", update);
  // A hidden page is not refreshed, so it may have missed a version.
  document.addEventListener("visibilitychange", () => {
    for (const listing of listings.values()) listing.version = "";
  });
  update();
})();

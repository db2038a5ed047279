// @ts-check
// Keeps a page up to date. Every page also shows the current state without this script.
"use strict";

const connection = document.getElementById("connection");

/** Shows the connection status. An empty string means that the connection is healthy. @param {string} text */
function setStatus(text) {
  if (connection && connection.textContent !== text) connection.textContent = text;
}

/** @param {Node} n */
function idOf(n) {
  return n instanceof Element ? n.id : "";
}

/**
 * Patches shown to match next. It changes only what differs, which preserves focus, selection and scroll position.
 * @param {Node} shown
 * @param {Node} next
 */
function update(shown, next) {
  if (shown.isEqualNode(next)) return;
  if (shown.nodeName !== next.nodeName) {
    /** @type {ChildNode} */ (shown).replaceWith(next);
    return;
  }
  if (shown instanceof Element && next instanceof Element) {
    for (const a of [...shown.attributes]) {
      // Keep <details> elements open or closed, as the user left them.
      if (!next.hasAttribute(a.name) && a.name !== "open") shown.removeAttribute(a.name);
    }
    for (const a of next.attributes) {
      if (shown.getAttribute(a.name) !== a.value) shown.setAttribute(a.name, a.value);
    }
  } else {
    shown.nodeValue = next.nodeValue;
  }
  const wanted = [...next.childNodes];
  const ids = new Set(wanted.map(idOf));
  for (const n of [...shown.childNodes]) {
    if (idOf(n) && !ids.has(idOf(n))) n.remove();
  }
  wanted.forEach((n, i) => {
    const at = shown.childNodes[i] ?? null;
    // A node with an ID is matched by ID. Any other node is matched by position, and never with a node that has an ID.
    const same = idOf(n) ? [...shown.childNodes].find((o) => idOf(o) === idOf(n)) : at && !idOf(at) && at;
    if (!same || same !== at) shown.insertBefore(same || n, at);
    if (same) update(same, n);
  });
  while (shown.childNodes.length > wanted.length) shown.lastChild?.remove();
}

/** Formats a duration like overview.Duration. @param {number} s seconds */
function duration(s) {
  const two = (/** @type {number} */ n) => String(Math.floor(n)).padStart(2, "0");
  if (s < 60) return `${Math.floor(s)} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${two(s % 60)} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${two((s / 60) % 60)} min`;
  return `${Math.floor(s / 86400)} d ${two((s / 3600) % 24)} h`;
}

/** Converts timestamps to the user's time zone. @param {ParentNode} part */
function localTimes(part) {
  const two = (/** @type {number} */ n) => String(n).padStart(2, "0");
  for (const e of part.querySelectorAll("time")) {
    const t = new Date(e.dateTime);
    e.title = e.dateTime;
    e.textContent = `${t.getFullYear()}-${two(t.getMonth() + 1)}-${two(t.getDate())} ${two(t.getHours())}:${two(t.getMinutes())}:${two(t.getSeconds())}`;
  }
}

/** The time at which the durations on the page were received. */
let receivedAt = performance.now();

setInterval(() => {
  const elapsed = (performance.now() - receivedAt) / 1000;
  for (const e of document.querySelectorAll("[data-seconds]")) {
    e.textContent = duration(Number(e.getAttribute("data-seconds")) + elapsed);
  }
}, 1000);

/** Parses trusted HTML from this server. @param {string} html */
function parse(html) {
  const t = document.createElement("template");
  t.innerHTML = html;
  return t.content;
}

/** The time without events after which a connection counts as lost, in milliseconds: three heartbeat intervals. */
const idleTimeout = 15000;

/** @param {number} ms */
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

/** Waits until the tab is visible. A hidden tab uses no connection. */
async function visible() {
  while (document.hidden) await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
}

/** @typedef {Record<string, (html: string) => void>} Handlers */

/**
 * Reads one event stream. Resolves to the name of its last event, or to "lost".
 * @param {URL} url
 * @param {Handlers} on
 * @returns {Promise<string>}
 */
function read(url, on) {
  return new Promise((resolve) => {
    const source = new EventSource(url);
    const finish = (/** @type {string} */ outcome) => {
      source.close();
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", pause);
      resolve(outcome);
    };
    const pause = () => finish("pause");
    const lose = () => finish("lost");
    let timer = setTimeout(lose, idleTimeout);
    document.addEventListener("visibilitychange", pause);
    source.onerror = lose;
    source.onopen = () => on.begin?.("");
    const last = ["end", "stop", "pause", "retry"];
    for (const name of ["beat", "part", "lines", ...last]) {
      source.addEventListener(name, (e) => {
        const html = String(JSON.parse(e.data));
        clearTimeout(timer);
        timer = setTimeout(lose, idleTimeout);
        if (name === "stop") connection?.replaceChildren(parse(html));
        else if (name === "retry") setStatus(`The connection is lost (${parse(html).firstChild?.textContent}). Trying again…`);
        else setStatus("");
        on[name]?.(html);
        if (last.includes(name)) finish(name);
      });
    }
  });
}

/**
 * The maximum number of tabs that hold a stream. A browser opens only six HTTP/1.1 connections per host across all tabs,
 * so the remaining tabs poll, which always leaves a connection free for loading a page.
 */
const maxStreams = 4;

/**
 * Opens a stream if one of the locks is free, and otherwise fetches the current state once.
 * @param {string} path
 * @param {Handlers} on
 */
async function streamOrPoll(path, on) {
  const url = new URL(path, location.href);
  for (let i = 0; navigator.locks && i < maxStreams; i++) {
    const outcome = await navigator.locks.request(`stream-${i}`, { ifAvailable: true }, (lock) => lock && read(url, on));
    if (outcome) return outcome;
  }
  url.searchParams.set("once", "");
  return read(url, on);
}

/**
 * Keeps a part of the page up to date until the server reports that there are no more updates.
 * @param {string} path
 * @param {Handlers} on
 */
async function follow(path, on) {
  for (;;) {
    await visible();
    const outcome = await streamOrPoll(path, on);
    if (outcome === "end" || outcome === "stop") return;
    if (outcome === "lost") setStatus("The connection is lost. Trying again…");
    await sleep(1000 + 1000 * Math.random()); // jitter, so that a failed node's clients do not all reconnect together
  }
}

/** The live part of a run's page. */
const live = document.getElementById("live");
if (live?.dataset.live) {
  follow(live.dataset.live, {
    part(html) {
      const next = /** @type {Element} */ (live.cloneNode(false));
      next.append(parse(html));
      localTimes(next);
      receivedAt = performance.now();
      update(live, next);
    },
  });
}

/** The live list of log lines or events. */
const log = document.getElementById("log");
if (log?.dataset.log) {
  const maxLines = 5000;
  let restarted = false;
  const loaded = () => log.classList.add("loaded");
  log.scrollTop = log.scrollHeight;
  follow(log.dataset.log, {
    begin() {
      restarted = true; // after a reconnect, the server starts again from the first line
    },
    lines(html) {
      const atEnd = log.scrollTop + log.clientHeight >= log.scrollHeight - 20;
      if (restarted) log.replaceChildren();
      restarted = false;
      const lines = parse(html);
      localTimes(lines);
      log.append(lines);
      while (log.childElementCount > maxLines) log.firstElementChild?.remove();
      if (atEnd) log.scrollTop = log.scrollHeight;
    },
    beat: loaded,
    pause: loaded,
    end: loaded,
  });
}

/** Reloads the page in the background every few seconds, and updates the given parts. @param {Element[]} parts */
async function refresh(parts) {
  let latency = 0;
  while (parts.some((part) => part.hasAttribute("data-refresh"))) {
    await sleep(Math.min(3000 + 20 * latency, idleTimeout)); // poll a slow server less often
    await visible();
    const start = performance.now();
    try {
      const response = await fetch(location.href, { signal: AbortSignal.timeout(idleTimeout) });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      latency = performance.now() - start;
      if (response.redirected || !response.ok) {
        const reason = response.redirected ? "you are logged out; reload the page" : page.querySelector(".note p")?.textContent;
        setStatus(`This page is out of date: ${reason ?? response.statusText}.`);
        continue;
      }
      localTimes(page);
      receivedAt = performance.now();
      for (const part of parts) update(part, page.getElementById(part.id) ?? part);
      setStatus("");
    } catch {
      setStatus("The connection is lost. Trying again…");
    }
  }
}
refresh([...document.querySelectorAll("[data-refresh]")]);

document.addEventListener("keydown", (e) => {
  if (!(e.target instanceof Element) || e.ctrlKey || e.metaKey || e.altKey) return;
  if (e.key === "/" && !e.target.matches("input, select, textarea")) {
    e.preventDefault();
    document.getElementById("search")?.focus();
  }
  const details = e.target.closest("details");
  if (e.key === "Escape" && details) {
    details.open = false;
    details.querySelector("summary")?.focus();
  }
});

localTimes(document);

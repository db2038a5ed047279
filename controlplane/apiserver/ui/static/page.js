// @ts-check
// Keeps a page up to date. Each page shows the present state without it.
"use strict";

const connection = document.getElementById("connection");

/** Says how the connection is; "" for well. @param {string} text */
function say(text) {
  if (connection && connection.textContent !== text) connection.textContent = text;
}

/** @param {Node} n */
function idOf(n) {
  return n instanceof Element ? n.id : "";
}

/**
 * Makes what is shown like next and touches only what differs, so that focus, selected text and scrolling stay.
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
      // Whether details are open is the reader's choice.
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
    // What has no id is at its place, and is not made of something that has one.
    const same = idOf(n) ? [...shown.childNodes].find((o) => idOf(o) === idOf(n)) : at && !idOf(at) && at;
    if (!same || same !== at) shown.insertBefore(same || n, at);
    if (same) update(same, n);
  });
  while (shown.childNodes.length > wanted.length) shown.lastChild?.remove();
}

/** As overview.Duration writes it. @param {number} s seconds */
function duration(s) {
  const two = (/** @type {number} */ n) => String(Math.floor(n)).padStart(2, "0");
  if (s < 60) return `${Math.floor(s)} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${two(s % 60)} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${two((s / 60) % 60)} min`;
  return `${Math.floor(s / 86400)} d ${two((s / 3600) % 24)} h`;
}

/** Shows times in the reader's zone. @param {ParentNode} part */
function localTimes(part) {
  const two = (/** @type {number} */ n) => String(n).padStart(2, "0");
  for (const e of part.querySelectorAll("time")) {
    const t = new Date(e.dateTime);
    e.title = e.dateTime;
    e.textContent = `${t.getFullYear()}-${two(t.getMonth() + 1)}-${two(t.getDate())} ${two(t.getHours())}:${two(t.getMinutes())}:${two(t.getSeconds())}`;
  }
}

/** When the durations on the page were right. */
let counted = performance.now();

setInterval(() => {
  const more = (performance.now() - counted) / 1000;
  for (const e of document.querySelectorAll("[data-seconds]")) {
    e.textContent = duration(Number(e.getAttribute("data-seconds")) + more);
  }
}, 1000);

/** HTML that this server made. @param {string} html */
function parse(html) {
  const t = document.createElement("template");
  t.innerHTML = html;
  return t.content;
}

/** How long the server may be silent, in milliseconds: three times the interval of its heartbeats. */
const silence = 15000;

/** @param {number} ms */
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

/** Waits until the tab is visible. A hidden tab uses no connection. */
async function visible() {
  while (document.hidden) await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
}

/** @typedef {Record<string, (html: string) => void>} Handlers */

/**
 * Reads one stream of events. The result is the name of its last event, or "lost".
 * @param {URL} url
 * @param {Handlers} on
 * @returns {Promise<string>}
 */
function read(url, on) {
  return new Promise((resolve) => {
    const source = new EventSource(url);
    const finish = (/** @type {string} */ how) => {
      source.close();
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", pause);
      resolve(how);
    };
    const pause = () => finish("pause");
    const lose = () => finish("lost");
    let timer = setTimeout(lose, silence);
    document.addEventListener("visibilitychange", pause);
    source.onerror = lose;
    source.onopen = () => on.begin?.("");
    const last = ["end", "stop", "pause", "retry"];
    for (const name of ["beat", "part", "lines", ...last]) {
      source.addEventListener(name, (e) => {
        const html = String(JSON.parse(e.data));
        clearTimeout(timer);
        timer = setTimeout(lose, silence);
        if (name === "stop") connection?.replaceChildren(parse(html));
        else if (name === "retry") say(`The connection is lost (${parse(html).firstChild?.textContent}). Trying again…`);
        else say("");
        on[name]?.(html);
        if (last.includes(name)) finish(name);
      });
    }
  });
}

/**
 * A browser opens six HTTP/1.1 connections to a host, for all its tabs together. At most this many tabs hold a stream.
 * The others poll, so that there is always a connection left to load a page.
 */
const streams = 4;

/**
 * Streams if one of the locks is free, and otherwise asks for the present state once.
 * @param {string} path
 * @param {Handlers} on
 */
async function streamOrPoll(path, on) {
  const url = new URL(path, location.href);
  for (let i = 0; navigator.locks && i < streams; i++) {
    const how = await navigator.locks.request(`stream-${i}`, { ifAvailable: true }, (lock) => lock && read(url, on));
    if (how) return how;
  }
  url.searchParams.set("once", "");
  return read(url, on);
}

/**
 * Keeps a part of the page up to date until the server says that nothing follows.
 * @param {string} path
 * @param {Handlers} on
 */
async function follow(path, on) {
  for (;;) {
    await visible();
    const how = await streamOrPoll(path, on);
    if (how === "end" || how === "stop") return;
    if (how === "lost") say("The connection is lost. Trying again…");
    await sleep(1000 + 1000 * Math.random()); // so that the pages of a failed node do not all return at once
  }
}

/** A run. */
const live = document.getElementById("live");
if (live?.dataset.live) {
  follow(live.dataset.live, {
    part(html) {
      const next = /** @type {Element} */ (live.cloneNode(false));
      next.append(parse(html));
      localTimes(next);
      counted = performance.now();
      update(live, next);
    },
  });
}

/** Logs. */
const log = document.getElementById("log");
if (log?.dataset.log) {
  const most = 5000;
  let anew = false;
  const loaded = () => log.classList.add("loaded");
  log.scrollTop = log.scrollHeight;
  follow(log.dataset.log, {
    begin() {
      anew = true; // a connection that was lost begins with the first line again
    },
    lines(html) {
      const atEnd = log.scrollTop + log.clientHeight >= log.scrollHeight - 20;
      if (anew) log.replaceChildren();
      anew = false;
      const lines = parse(html);
      localTimes(lines);
      log.append(lines);
      while (log.childElementCount > most) log.firstElementChild?.remove();
      if (atEnd) log.scrollTop = log.scrollHeight;
    },
    beat: loaded,
    pause: loaded,
    end: loaded,
  });
}

/** Loads the page again every few seconds, and updates the given parts. @param {Element[]} parts */
async function refresh(parts) {
  let took = 0;
  while (parts.length) {
    await sleep(Math.min(3000 + 20 * took, silence)); // a busy server is asked less often
    await visible();
    const began = performance.now();
    try {
      const answer = await fetch(location.href, { signal: AbortSignal.timeout(silence) });
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      took = performance.now() - began;
      if (answer.redirected || !answer.ok) {
        const why = answer.redirected ? "you are logged out; reload the page" : page.querySelector(".note p")?.textContent;
        say(`This page is out of date: ${why ?? answer.statusText}.`);
        continue;
      }
      localTimes(page);
      counted = performance.now();
      for (const part of parts) update(part, page.getElementById(part.id) ?? part);
      say("");
    } catch {
      say("The connection is lost. Trying again…");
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

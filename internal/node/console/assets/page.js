// The page works without this script.  With it, what is shown stays up to date: the script asks for the
// same page again, and changes what differs.
"use strict";

const every = () => Number(document.body.dataset.refresh);
let asked = 0; // number of the latest question: answers to earlier ones come too late
let latest = new Date(); // when the node answered last

// load gets the page at an address.  It returns nothing if the node does not answer, or if another question was asked meanwhile.
async function load(address) {
  const number = ++asked;
  let answer, page;
  try {
    answer = await fetch(address, { signal: AbortSignal.timeout(5000) });
    page = new DOMParser().parseFromString(await answer.text(), "text/html");
  } catch {
    // handled below, like the error page of a proxy
  }
  if (number !== asked) return;
  if (page?.querySelector('script[src^="/assets/page.js"]')) {
    latest = new Date();
    return page;
  }
  if (every() && [401, 403].includes(answer?.status)) location.reload(); // leads to the sign-in form
  else lose();
}

// refresh gets the page at an address and puts it into this one.
async function refresh(address) {
  const page = await load(address ?? location.href);
  if (!page) return;
  if (page.querySelector("script").getAttribute("src") !== document.querySelector("script").getAttribute("src")) {
    location.reload(); // the node was updated
    return;
  }
  document.title = page.title;
  if (paused) page.getElementById("events")?.setAttribute("data-keep", "");
  become(document.body, page.body);
  follow();
}

// refreshHeader keeps the status up to date on a page that must not change, such as a form.  Everybody may read the first page.
async function refreshHeader() {
  const page = await load("/");
  if (!page) return;
  for (const id of ["health", "lost"]) become(document.getElementById(id), page.getElementById(id));
  const signIn = page.querySelector("#person a");
  if (signIn && document.querySelector("#person form")) { // the session has ended
    signIn.setAttribute("href", "/sign-in?next=" + encodeURIComponent(location.pathname + location.search));
    document.getElementById("person").replaceChildren(signIn);
  }
}

// lose says that the node does not answer, and where to look instead.
function lose() {
  const banner = document.getElementById("lost");
  if (!banner.hidden) return;
  document.getElementById("since").textContent = latest.toLocaleTimeString();
  banner.hidden = false;
  const health = document.querySelector("#health a");
  health.className = "state warn";
  health.lastChild.nodeValue = "Status unknown";
  follow();
}

// become makes an element like another one.  What is the same stays in place, with the focus, what is
// selected and what was typed.
function become(old, now) {
  for (const { name } of [...old.attributes]) if (!now.hasAttribute(name) && old.nodeName !== "DETAILS") old.removeAttribute(name);
  for (const { name, value } of now.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  if (old.type === "search" && old !== document.activeElement) old.value = now.getAttribute("value");
  if (now.hasAttribute("data-keep") || now.nodeName === "NOSCRIPT") return;
  const named = new Map();
  for (const child of old.children) if (child.id) named.set(child.id, child);
  let place = old.firstChild;
  for (const want of [...now.childNodes]) {
    let have = want.id ? named.get(want.id) : place;
    if (!have || have.nodeName !== want.nodeName || (have.id ?? "") !== (want.id ?? "")) {
      old.insertBefore(document.importNode(want, true), place);
      continue;
    }
    if (have !== place) old.insertBefore(have, place);
    else place = place.nextSibling;
    if (want.nodeType === Node.ELEMENT_NODE) become(have, want);
    else if (have.nodeValue !== want.nodeValue) have.nodeValue = want.nodeValue;
  }
  while (place) {
    const gone = place;
    place = place.nextSibling;
    gone.remove();
  }
}

// Pages that are not seen need no figures.
const update = () => (every() ? refresh() : refreshHeader());
(async () => {
  for (;;) {
    await new Promise((done) => setTimeout(done, every() || 2000));
    if (!document.hidden && !typing) await update();
  }
})();
document.addEventListener("visibilitychange", () => {
  follow();
  if (!document.hidden) update();
});

// go shows another state of the same page.  Its address changes along.
function go(address, replace) {
  history[replace ? "replaceState" : "pushState"](null, "", address);
  return refresh(address);
}
addEventListener("popstate", () => refresh());
document.addEventListener("click", async (event) => {
  const link = event.target.closest("a[data-soft]");
  if (!link || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  const [isPager, section] = [link.closest(".pager"), link.closest("section")];
  await go(link.href, link.classList.contains("twist"));
  if (isPager) (section ?? document.body).scrollIntoView();
});

// Search while somebody types.
let typing = 0;
document.addEventListener("input", (event) => {
  if (event.target.id !== "q") return;
  clearTimeout(typing);
  typing = setTimeout(() => { typing = 0; search(event.target.form); }, 150);
});
document.addEventListener("submit", (event) => {
  if (!event.target.matches("form[data-soft]")) return;
  event.preventDefault();
  search(event.target);
});
function search(form) {
  const address = new URL(form.action);
  for (const [key, value] of new FormData(form)) if (value.trim()) address.searchParams.set(key, value.trim());
  go(address, true);
}

// Keys: / searches; arrows walk through the tree, and open and close its branches.
document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const input = document.getElementById("q");
  if (event.key === "/" && input && !event.target.matches("input")) {
    event.preventDefault();
    input.select();
    return;
  }
  const line = event.target.closest?.(".item");
  if (!line && !(event.target === input && event.key === "ArrowDown")) return;
  const names = [...document.querySelectorAll(".tree .name")];
  const at = line ? names.indexOf(line.querySelector(".name")) : -1;
  const twist = line?.querySelector("a.twist");
  const isOpen = twist?.getAttribute("aria-expanded") === "true";
  switch (event.key) {
    case "ArrowDown": names[at + 1]?.focus(); break;
    case "ArrowUp": (names[at - 1] ?? input).focus(); break;
    case "ArrowRight": if (twist && !isOpen) twist.click(); else names[at + 1]?.focus(); break;
    case "ArrowLeft":
      if (isOpen) twist.click();
      else line.closest("ul").closest("li")?.querySelector(".name").focus();
      break;
    default: return;
  }
  event.preventDefault();
});

// The events of a topic.  Those of a durable topic come with each refresh.  The others come in a stream, and the list
// marks each time for which it has missed them.
const maxEvents = 200;
let paused = false;
let stream; // undefined while there is none
let deafSince; // when the last stream was lost; undefined before the first one, and while one works

function say(level, text) {
  const state = document.querySelector("#live-state .state");
  state.className = "state " + level;
  if (state.textContent !== text) state.textContent = text;
}

// follow opens or closes the stream, as the page needs it now.  Each refresh calls it, which also replaces a stream that has failed.
function follow() {
  const live = document.getElementById("live-state");
  const isLost = !document.getElementById("lost").hidden;
  const address = paused || document.hidden || isLost ? "" : live?.dataset.live;
  if (!address) hangUp();
  if (!live) return;
  const button = live.querySelector("button");
  const label = paused ? "Resume" : "Pause";
  if (button.textContent !== label) button.textContent = label;
  button.hidden = false;
  button.onclick = () => { paused = !paused; follow(); };
  if (paused) say("", "Paused");
  else if (isLost || document.getElementById("unread")) say("warn", "Interrupted");
  else if (!live.dataset.live) say("ok", "Live");
  else if (address && !stream) listen(address);
}

function listen(address) {
  if (document.querySelector("#live-state .ok")) say("", "Connecting");
  const source = (stream = new EventSource(address));
  source.addEventListener("subscribed", () => {
    source.worked = true;
    say("ok", "Live");
    if (deafSince) addGap(`The list was interrupted here for ${Math.ceil((Date.now() - deafSince) / 1000)} s. Events of that time are not shown.`);
    deafSince = undefined;
  });
  source.onmessage = (message) => {
    const event = JSON.parse(message.data);
    addRow(cell(event.Clock, "", "Time"), cell(event.Text, "mono wide", "Message"));
  };
  source.addEventListener("missed", ({ data }) => addGap(data === "1" ? "1 more event is not shown." : `${data} more events are not shown.`));
  source.addEventListener("trouble", ({ data }) => { hangUp(); say("warn", data); });
  source.onerror = () => {
    say("warn", source.readyState === EventSource.CLOSED ? "The node refuses more readers; retrying" : "Interrupted");
    hangUp();
  };
}

function hangUp() {
  if (stream?.worked) deafSince = Date.now();
  stream?.close();
  stream = undefined;
}

function cell(text, type, label) {
  const td = document.createElement("td");
  if (label) td.dataset.label = label;
  td.className = type;
  td.textContent = text;
  return td;
}

function addRow(...cells) {
  const list = document.getElementById("events");
  const row = document.createElement("tr");
  row.append(...cells);
  list.prepend(row);
  while (list.children.length > maxEvents) list.lastElementChild.remove();
}

function addGap(text) {
  const td = cell(text, "soft wide");
  td.colSpan = 2;
  addRow(td);
}

follow();

// The page works without this script.  With it, what is shown stays up to date: the script asks for the
// same page again, and changes what differs.
"use strict";

const every = () => Number(document.body.dataset.refresh);
let asked = 0; // number of the latest question: answers to earlier ones come too late
let latest = new Date(); // when the node answered last

// refresh gets the page at an address and puts it into this one.
async function refresh(address) {
  const number = ++asked;
  let text;
  try {
    const answer = await fetch(address ?? location.href, { signal: AbortSignal.timeout(5000) });
    text = await answer.text();
  } catch {
    if (number === asked) lose();
    return;
  }
  if (number !== asked) return;
  latest = new Date();
  const page = new DOMParser().parseFromString(text, "text/html");
  if (page.querySelector("script")?.getAttribute("src") !== document.querySelector("script").getAttribute("src")) {
    location.reload(); // the node was updated
    return;
  }
  document.title = page.title;
  become(document.body, page.body);
}

// lose says that the node does not answer, and where to look instead.
function lose() {
  const banner = document.getElementById("lost");
  if (!banner.hidden) return;
  document.getElementById("since").textContent = latest.toLocaleTimeString();
  banner.hidden = false;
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
(async () => {
  for (;;) {
    await new Promise((done) => setTimeout(done, every() || 1000));
    if (every() && !document.hidden && !typing) await refresh();
  }
})();
document.addEventListener("visibilitychange", () => { if (!document.hidden && every()) refresh(); });

// go shows another state of the same page.  Its address changes along.
function go(address, replace) {
  history[replace ? "replaceState" : "pushState"](null, "", address);
  return refresh(address);
}
addEventListener("popstate", () => refresh());
document.addEventListener("click", (event) => {
  const link = event.target.closest("a[data-soft]");
  if (!link || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  go(link.href, link.classList.contains("twist"));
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

// Live events of a topic.
const maxEvents = 200;
const live = document.querySelector("[data-live]");
if (live) {
  const [state, button] = live.children;
  const list = document.getElementById("events");
  let source;
  const say = (level, text) => { state.className = "state " + level; state.textContent = text; };
  const cell = (label, text, type) => {
    const td = document.createElement("td");
    td.dataset.label = label;
    td.className = type;
    td.textContent = text;
    return td;
  };
  const add = (...cells) => {
    const row = document.createElement("tr");
    row.append(...cells);
    list.prepend(row);
    while (list.children.length > maxEvents) list.lastElementChild.remove();
    return row;
  };
  const missed = (n) => add(cell("Offset", "", "num"), cell("Time", "", ""), cell("Key", "", ""), cell("Message", `${n} more were not shown`, "soft wide"));
  const listen = () => {
    source = new EventSource(live.dataset.live);
    source.onopen = () => say("ok", "Live");
    source.onerror = () => say("warn", source.readyState === EventSource.CLOSED ? "The node refuses more readers" : "The node is unreachable; reconnecting");
    source.addEventListener("trouble", (event) => say("warn", event.data));
    source.onmessage = (message) => {
      const event = JSON.parse(message.data);
      const last = Number(list.querySelector("[data-number]")?.dataset.number ?? 0);
      if (event.Number && event.Number <= last) return;
      if (event.Missed) missed(event.Missed);
      else if (event.Number && last && event.Number > last + 1) missed(event.Number - last - 1);
      const row = add(cell("Offset", event.Number ?? "", "num"), cell("Time", event.Clock, ""), cell("Key", event.Key, ""), cell("Message", event.Text, "mono wide"));
      if (event.Number) row.dataset.number = event.Number;
    };
  };
  const pause = () => { source.close(); say("", "Paused"); };
  button.hidden = false;
  button.onclick = () => {
    const paused = button.textContent === "Pause";
    button.textContent = paused ? "Resume" : "Pause";
    paused ? pause() : listen();
  };
  document.addEventListener("visibilitychange", () => {
    if (button.textContent === "Pause") document.hidden ? source.close() : listen();
  });
  listen();
}

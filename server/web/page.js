// Loads the page again every five seconds, and changes only what differs. So the focus, the selection, the scroll
// position, and what is open or typed all stay.
const interval = 5000;
// A slow link may take any time for the page, but not this long for its next bytes.
const silenceMax = 15000;
const icon = document.querySelector("link[rel=icon]");
let shownAt = new Date();
let isLoading = false;
let inUse = []; // read once for each update, because reading the selection lays out the page

async function load(query) {
  // A node that hangs, or a link that drops packets, never responds.
  const request = new AbortController();
  let timer;
  const wait = () => {
    clearTimeout(timer);
    timer = setTimeout(() => request.abort(), silenceMax);
  };
  wait();
  // The URL may have a password, which fetch refuses.
  const response = await fetch(location.origin + location.pathname + query, { signal: request.signal });
  if (!response.ok) throw new Error("the response is HTTP " + response.status);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (let chunk = { value: "" }; !chunk.done; chunk = await reader.read()) {
    wait();
    text += chunk.value;
  }
  clearTimeout(timer);
  const next = new DOMParser().parseFromString(text, "text/html");
  if (!next.querySelector("main[data-highlander] > footer")) throw new Error("the response is not the status page");
  return next;
}

// Replaces only the part of a text that differs. It inserts before it deletes, so a selection covers the new part too.
function updateText(node, text) {
  const old = node.data;
  const shorter = Math.min(old.length, text.length);
  let head = 0;
  let tail = 0;
  while (head < shorter && old[head] === text[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === text.at(-1 - tail)) tail++;
  node.insertData(head, text.slice(head, text.length - tail));
  node.deleteData(text.length - tail, old.length - tail - head);
}

// Siblings with the same identity are paired in their order. So each item of a list that can change needs a data-key.
const identify = (node) => node.nodeName + " " + (node.dataset?.key ?? node.classList ?? "");

const isInUse = (node) => inUse.some((used) => node.contains(used));

// Makes node equal to next, and keeps as many of its descendants as possible.
function update(node, next) {
  if (node.isEqualNode(next)) return;
  if (node instanceof CharacterData) return updateText(node, next.data);
  for (const name of new Set([...node.getAttributeNames(), ...next.getAttributeNames()])) {
    const value = next.getAttribute(name);
    if (name === "open" || value === node.getAttribute(name)) continue;
    if (value === null) node.removeAttribute(name);
    else node.setAttribute(name, value);
  }
  const unused = new Map();
  for (const child of node.childNodes) {
    const key = identify(child);
    if (!unused.has(key)) unused.set(key, []);
    unused.get(key).push(child);
  }
  const children = [...next.childNodes].map((wanted) => {
    const child = unused.get(identify(wanted))?.shift();
    if (child) update(child, wanted);
    return child ?? wanted;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  arrange(node, children);
}

// Puts children into parent in this order. A node that is moved loses the focus and the selection, so the nodes in
// its way are taken out instead, until it is their turn. The same goes for mere text in the way.
function arrange(parent, children) {
  let at = parent.firstChild;
  for (const child of children) {
    while (child.parentNode === parent && at !== child && (isInUse(child) || (at instanceof Text && !isInUse(at)))) {
      at = at.nextSibling;
      at.previousSibling.remove();
    }
    if (at === child) at = at.nextSibling;
    else parent.insertBefore(child, at);
  }
}

function show(next) {
  inUse = [document.activeElement, getSelection().anchorNode, getSelection().focusNode];
  update(document.querySelector("main"), next.querySelector("main"));
  document.title = next.title;
  icon.href = next.querySelector("link[rel=icon]").href;
  shownAt = new Date();
}

function showFailure(error) {
  const cause = error.name === "Error" ? error.message : "this node is not responding";
  const time = shownAt.toISOString().slice(11, 19);
  document.querySelector("main").classList.add("outdated");
  const headline = `No status since ${time} UTC: ${cause}.`;
  updateText(document.querySelector("h1").firstChild, headline);
  document.title = "🔴 " + headline;
  icon.href = icon.dataset.outdated;
}

async function refresh() {
  if (isLoading) return;
  isLoading = true;
  const query = location.search;
  try {
    show(await load(query));
  } catch (error) {
    showFailure(error);
  } finally {
    isLoading = false;
  }
  if (query !== location.search) refresh();
}

function clearSearch() {
  const input = document.querySelector("input");
  if (input) input.value = "";
  const url = new URL(location);
  if (!url.searchParams.get("search")) return;
  url.searchParams.delete("search");
  history.replaceState(null, "", url);
  refresh();
}

// A tab in the background goes on too, because its title is read. Browsers slow its timers down, or freeze it.
setInterval(refresh, interval);
document.addEventListener("visibilitychange", () => document.hidden || refresh());
// After Back, a browser restores the field as it was left: with the search that led to the next page.
addEventListener("pageshow", (event) => {
  const input = document.querySelector("input");
  if (input && event.persisted) input.value = new URL(location).searchParams.get("search") ?? "";
});
document.addEventListener("keydown", (event) => event.key === "Escape" && !event.isComposing && clearSearch());
document.addEventListener("input", (event) => event.target.value === "" && !event.isComposing && clearSearch());

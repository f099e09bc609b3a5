// Replaces the page by that of now, every five seconds. What is open or typed stays.
const interval = 5000;
const icon = document.querySelector("link[rel=icon]");
let shownAt = new Date();
let isLoading = false;

async function load() {
  // A node that hangs, or a link that drops packets, never responds. The URL may have a password, which fetch refuses.
  const url = location.origin + location.pathname + location.search;
  const response = await fetch(url, { signal: AbortSignal.timeout(interval) });
  if (!response.ok) throw new Error("the response is HTTP " + response.status);
  const next = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!next.querySelector("main[data-highlander]")) throw new Error("the response is not the status page");
  return next;
}

// The page changes between two refreshes, so each part that keeps a state has a key.
function show(next) {
  const open = new Set([...document.querySelectorAll("details[open]")].map((part) => part.dataset.key));
  const focus = document.activeElement?.closest("[data-key]")?.dataset.key;
  const typed = document.querySelector("input");
  const selection = typed && [typed.selectionStart, typed.selectionEnd];
  document.querySelector("main").replaceWith(next.querySelector("main"));
  document.title = next.title;
  icon.href = next.querySelector("link[rel=icon]").href;
  const input = document.querySelector("input");
  if (typed && input) {
    input.value = typed.value;
    input.setSelectionRange(...selection);
  }
  for (const part of document.querySelectorAll("[data-key]")) {
    if (open.has(part.dataset.key)) part.open = true;
    if (part.dataset.key === focus) (part.querySelector("summary") ?? part).focus({ preventScroll: true });
  }
  shownAt = new Date();
}

function showFailure(error) {
  const cause = error.name === "Error" ? error.message : "this node is not responding";
  const time = shownAt.toISOString().slice(11, 19);
  document.querySelector("main").classList.add("outdated");
  const headline = `No status since ${time} UTC: ${cause}.`;
  document.querySelector("h1").textContent = headline;
  document.title = "🔴 " + headline;
  icon.href = icon.dataset.outdated;
}

async function refresh() {
  if (isLoading) return;
  isLoading = true;
  try {
    show(await load());
  } catch (error) {
    showFailure(error);
  } finally {
    isLoading = false;
  }
}

// A tab in the background goes on too, because its title is read. Browsers slow its timers down, or freeze it.
setInterval(refresh, interval);
document.addEventListener("visibilitychange", () => document.hidden || refresh());

// Keeps open pages current. The server renders all HTML; this script applies the differences. See the
// package documentation of internal/ui/pages for the conventions.
'use strict';

const page = () => document.getElementById('page');
const dialog = document.getElementById('dialog');

// --- Applying new HTML ---

const morphing = {
  callbacks: {
    beforeNodeMorphed: (old, now) => !old.isEqualNode(now), // much faster than morphing equal rows
    beforeAttributeUpdated: (name) => name !== 'open',
  },
};

function replace(old, now) {
  // The focused link is updated, and the field with the cursor is not.
  Idiomorph.morph(old, now, { ...morphing, ignoreActiveValue: !!document.activeElement?.matches('input, textarea') });
}

// --- Changes from the server ---

let events;

function follow(address) {
  events?.close();
  events = null;
  if (!address) return;
  const source = events = new EventSource(address);
  const state = document.getElementById('live-state');
  source.onopen = () => { state.textContent = ''; state.className = 'live on'; };
  source.onerror = () => {
    state.className = 'live off';
    state.textContent = 'No connection';
    // Browsers give up after an answer with an error, such as that of a proxy.
    if (source.readyState === EventSource.CLOSED) setTimeout(() => { if (events === source) follow(address); }, 5000);
  };
  source.onmessage = (event) => {
    const { title, main } = JSON.parse(event.data);
    document.title = `${title} · skep`;
    replace(page(), main);
  };
}

// A hidden page needs no changes. It gets the current content when it is shown again.
document.addEventListener('visibilitychange', () => follow(document.hidden ? '' : document.body.dataset.live));
addEventListener('pagehide', () => follow(''));
addEventListener('pageshow', () => follow(document.body.dataset.live));

// --- Filters: show the page for what is typed, without leaving the field ---

let typing, loading;

async function load(address) {
  loading?.abort();
  const { signal } = loading = new AbortController();
  try {
    const answer = await fetch(address, { signal });
    const now = new DOMParser().parseFromString(await answer.text(), 'text/html');
    follow('');
    replace(page(), now.getElementById('page'));
    document.body.dataset.live = now.body.dataset.live ?? '';
    history.replaceState(null, '', address);
    follow(document.body.dataset.live);
  } catch (problem) {
    if (problem.name !== 'AbortError') location.assign(address);
  }
}

function loadFiltered(form) {
  clearTimeout(typing);
  const text = form.elements.q.value.trim();
  load(form.getAttribute('action') + (text ? `?${new URLSearchParams({ q: text })}` : ''));
}

document.addEventListener('input', ({ target }) => {
  if (target.id !== 'filter') return;
  clearTimeout(typing);
  typing = setTimeout(loadFiltered, 150, target.form);
});

document.addEventListener('keydown', (event) => {
  const filter = document.getElementById('filter');
  const writes = event.target.closest?.('input, textarea, select, dialog, .terminal');
  if (event.key === '/' && filter && !writes && !event.ctrlKey && !event.metaKey && !event.altKey) {
    event.preventDefault();
    filter.focus();
    filter.select();
  }
});

// --- Dialogs ---

async function show(request) {
  const answer = await request;
  const content = new DOMParser().parseFromString(await answer.text(), 'text/html').getElementById('page');
  if (!content) throw new Error('the answer is no page');
  dialog.replaceChildren(...content.childNodes);
  const title = dialog.querySelector('h1');
  if (title) dialog.setAttribute('aria-label', title.textContent);
  if (!dialog.open) dialog.showModal();
  dialog.querySelector('input:not([type=hidden]), textarea, select, button, a')?.focus();
}

document.addEventListener('click', (event) => {
  const link = event.target.closest('a');
  if (!link || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  if (link.closest('dialog') && 'close' in link.dataset) {
    event.preventDefault();
    dialog.close();
  } else if ('dialog' in link.dataset) {
    event.preventDefault();
    show(fetch(link.href)).catch(() => location.assign(link.href));
  }
});

// A click beside a dialog closes it, unless that could lose a long text.
dialog.addEventListener('click', (event) => {
  if (event.target === dialog && !dialog.querySelector('textarea')) dialog.close();
});

// The server ends the connection during an upload that is far too large, and the browser would not show its answer.
document.addEventListener('change', ({ target }) => {
  const largest = Number(target.dataset.largest);
  if (largest) target.setCustomValidity(target.files[0]?.size > largest ? `The file has more than ${largest} bytes.` : '');
});

// A project's folder goes into a hidden field as a composefile.Folder. Unlike a chosen file, that outlasts the plan.
async function encodeFolder({ files, dataset }) {
  const wanted = [...files].filter((file) => !file.webkitRelativePath.includes('/.git/'));
  const size = wanted.reduce((sum, file) => sum + file.size, 0);
  if (size > dataset.mib * 2 ** 20 || wanted.length > dataset.entries) throw new Error('The folder is too large.');
  const folder = { Files: Object.create(null) };
  for (const file of wanted) {
    const [name, ...path] = file.webkitRelativePath.split('/');
    const bytes = Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte));
    folder.Name = name;
    folder.Files[path.join('/')] = { Data: btoa(bytes.join('')), ModTime: new Date(file.lastModified) };
  }
  return JSON.stringify(folder);
}

document.getElementById('folder')?.addEventListener('change', async ({ target }) => {
  const state = document.getElementById('folder-state');
  target.setCustomValidity('The folder is being read.');
  try {
    target.form.querySelector('[name=folder]').value = await encodeFolder(target);
    state.value = '';
  } catch (problem) {
    state.value = problem.message;
  }
  target.setCustomValidity(state.value);
});

async function send(form, button) {
  const fields = new FormData(form, button);
  const body = form.enctype === 'multipart/form-data' ? fields : new URLSearchParams(fields);
  const answer = await fetch(form.action, { method: 'POST', body });
  if (!answer.redirected) return show(answer);
  dialog.close();
  const to = new URL(answer.url);
  if (to.pathname !== location.pathname) location.assign(to);
  else if (page().querySelector('[data-reload]')) location.reload(); // the page gets no changes from the server
}

document.addEventListener('submit', (event) => {
  const form = event.target;
  if (form.classList.contains('filter')) {
    event.preventDefault();
    loadFiltered(form);
  } else if (event.submitter?.name === 'apply' && form.dataset.back) {
    // The plan is the answer to a POST, which the browser's Back cannot load again.
    history.replaceState(null, '', form.dataset.back);
  } else if (form.closest('dialog') && form.method === 'post') {
    event.preventDefault();
    const button = event.submitter;
    button?.setAttribute('disabled', '');
    send(form, button).catch(() => {
      button?.removeAttribute('disabled');
      const text = document.createElement('p');
      text.className = 'problem';
      text.setAttribute('role', 'alert');
      text.textContent = 'There was no answer. Look whether it was done before you try again.';
      form.querySelector('.problem')?.remove();
      form.prepend(text);
    });
  }
});

// On narrow screens, the navigation scrolls.
document.querySelector('.top [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' });

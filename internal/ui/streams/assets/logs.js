// Follows a log. Lines are only ever added as text.
(() => {
  'use strict';
  const log = document.getElementById('log');
  const at = id => document.getElementById('log-' + id);
  const list = at('lines'), search = at('search'), filter = at('filter'), state = at('state'), pause = at('pause');
  // What the page keeps: so many lines, and so many characters in them.
  const maxLines = 10000, maxText = 10000000;
  let count = 0, size = 0, found = 0, waiting = [], scheduled = false, rest = 100, current = null;

  const two = n => String(n).padStart(2, '0');
  const clock = t => `${two(t.getHours())}:${two(t.getMinutes())}:${two(t.getSeconds())}.${String(t.getMilliseconds()).padStart(3, '0')}`;

  function element(name, className, text) {
    const e = document.createElement(name);
    if (className) e.className = className;
    if (text !== undefined) e.textContent = text;
    return e;
  }

  // orderOf returns a time as text that sorts. Dates have only milliseconds. Lines without a time come last.
  let newest = '';
  function orderOf(time) {
    if (!time) return newest;
    const order = new Date(time).toISOString().slice(0, 19) + (/\.(\d+)/.exec(time)?.[1] || '').padEnd(9, '0');
    if (order > newest) newest = order;
    return order;
  }
  const byTime = (a, b) => a.order < b.order ? -1 : a.order > b.order ? 1 : 0;

  function lineOf(l) {
    const li = element('li', l.error ? 'error' : '');
    if (l.time) {
      const time = element('time', '', clock(new Date(l.time)) + ' ');
      time.dateTime = time.title = l.time;
      li.append(time);
    }
    if (l.task) li.append(element('span', 'task', l.task + ' '));
    const text = element('span', 'text');
    for (const p of l.parts || []) text.append(p.style ? element('span', p.style, p.text) : p.text);
    li.append(text);
    return li;
  }

  const matches = li => search.value !== '' && li.textContent.toLowerCase().includes(search.value.toLowerCase());

  function mark(li) {
    const is = matches(li);
    li.classList.toggle('found', is);
    if (is) found++;
  }

  function report() {
    at('found').value = search.value === '' ? '' : found === 1 ? '1 line' : found.toLocaleString() + ' lines';
    list.classList.toggle('only-found', filter.checked && search.value !== '');
  }

  function trim() {
    while (count > maxLines || size > maxText) {
      const oldest = list.firstElementChild;
      count--;
      size -= oldest.textContent.length;
      if (oldest.classList.contains('found')) found--;
      if (oldest === current) current = null;
      oldest.remove();
    }
  }

  // While paused, lines wait, and the oldest of them are dropped as those on the page would be.
  const paused = () => pause.getAttribute('aria-pressed') === 'true';
  function trimWaiting() {
    waiting.sort(byTime);
    if (waiting.length > maxLines) waiting = waiting.slice(-maxLines);
    let text = 0, i = waiting.length;
    while (i > 0 && text <= maxText) text += waiting[--i].parts?.reduce((sum, p) => sum + p.text.length, 0) || 0;
    if (text > maxText) waiting = waiting.slice(i + 1);
  }

  // The list stays at its end until the user scrolls up.
  let atEnd = true;
  list.addEventListener('scroll', () => { atEnd = list.scrollHeight - list.scrollTop - list.clientHeight < 40; });
  function toEnd() {
    if (atEnd) list.scrollTop = list.scrollHeight;
  }

  function show() {
    scheduled = false;
    if (paused()) {
      pause.textContent = `Continue (${waiting.length.toLocaleString()} new)`;
      return;
    }
    const began = performance.now();
    // The history of a task may arrive after newer lines of others, so lines are merged, from the end.
    let before = list.lastElementChild, after = null;
    for (const l of waiting.sort(byTime).reverse()) {
      const li = lineOf(l);
      li.order = l.order;
      count++;
      size += li.textContent.length;
      mark(li);
      while (before && before.order > l.order) [before, after] = [before.previousElementSibling, before];
      after = list.insertBefore(li, after);
    }
    waiting = [];
    trim();
    report();
    toEnd(); // which waits for the layout
    // However fast lines come, the page answers its user in between.
    rest = Math.min(1000, Math.max(100, 3 * (performance.now() - began)));
  }

  function schedule() {
    if (scheduled) return;
    scheduled = true;
    setTimeout(show, rest);
  }

  let events, last = '', ended = false;

  function follow() {
    events = new EventSource(log.dataset.stream + (last && `?since=${encodeURIComponent(last)}`));
    events.onopen = () => { state.textContent = 'Following.'; };
    events.onerror = () => {
      state.textContent = events.readyState === EventSource.CLOSED ? 'The connection was refused. Load the page again.' : 'The connection is lost. Trying again…';
    };
    events.addEventListener('lines', e => {
      last = e.lastEventId;
      for (const l of JSON.parse(e.data)) waiting.push({...l, order: orderOf(l.time)});
      trimWaiting();
      schedule();
    });
    for (const name of ['end', 'problem']) {
      events.addEventListener(name, e => {
        ended = true;
        events.close();
        state.textContent = JSON.parse(e.data);
        state.classList.toggle('problem', name === 'problem');
      });
    }
  }

  // Browsers have few connections to a server, so hidden pages give theirs back, and catch up later.
  document.addEventListener('visibilitychange', () => {
    if (ended) return;
    events?.close();
    if (!document.hidden) follow();
  });
  follow();

  pause.addEventListener('click', () => {
    const now = !paused();
    pause.setAttribute('aria-pressed', now);
    pause.textContent = now ? 'Continue' : 'Pause';
    if (!now) schedule();
  });

  function searchAgain() {
    found = 0;
    current?.classList.remove('current');
    current = null;
    for (const li of list.children) mark(li);
    report();
    const last = list.querySelectorAll('.found');
    if (last.length) last[last.length - 1].scrollIntoView({block: 'nearest'});
  }

  // Goes to the line before the current one that matches, or to the one after it.
  function go(forward) {
    const all = [...list.querySelectorAll('.found')];
    if (!all.length) return;
    const from = all.indexOf(current);
    const next = from < 0 ? (forward ? 0 : all.length - 1) : (from + (forward ? 1 : -1) + all.length) % all.length;
    current?.classList.remove('current');
    current = all[next];
    current.classList.add('current');
    current.scrollIntoView({block: 'center'});
    at('found').value = `${next + 1} of ${all.length.toLocaleString()}`;
  }

  search.addEventListener('input', searchAgain);
  search.addEventListener('keydown', e => { if (e.key === 'Enter') { e.preventDefault(); go(e.shiftKey); } });
  filter.addEventListener('change', report);
  at('times').addEventListener('change', e => list.classList.toggle('no-times', !e.target.checked));
  at('tools').addEventListener('submit', e => e.preventDefault());
})();

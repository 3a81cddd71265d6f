// Leads an admitted browser from addresses without the secret path, such as bookmarks, to the page. Unlike a
// cookie, local storage is not shared with other ports.
'use strict';

const { instance, root } = document.currentScript.dataset;

if (root) {
  localStorage.setItem('skep-ui', JSON.stringify({ instance, root }));
} else {
  const known = JSON.parse(localStorage.getItem('skep-ui'));
  if (known?.instance === instance && !location.pathname.startsWith(known.root)) {
    const page = location.pathname.replace(/^\/[A-Z2-7]{26,}/, ''); // the path of an earlier skep ui
    const query = new URLSearchParams(location.search).has('token') ? '' : location.search;
    location.replace(known.root + (page || '/') + query);
  }
}

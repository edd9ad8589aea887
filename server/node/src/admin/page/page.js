// The page's entry point: keeps the login, and shows the parts that the server answers with it.

import { byId } from './dom.js';
import { follow, headersOf, refusal } from './live.js';
import * as overview from './overview.js';
import * as znodes from './znodes.js';

const STATES = { live: 'Live', polling: 'Every 2 s', broken: 'No connection', waiting: 'Not logged in' };

// The value of the Authorization header. It is stored nowhere else, so a reload forgets it.
let credential = null;
let stream = null;
let before = null;

function start() {
  znodes.begin(() => credential);
  byId('order').addEventListener('change', overview.redraw);
  byId('login-form').addEventListener('submit', (event) => {
    event.preventDefault();
    logIn(`digest ${byId('user').value}:${byId('password').value}`, true);
  });
  byId('log-out').addEventListener('click', logOut);
  // Opening a link in the tab that shows the page changes only the fragment.
  window.addEventListener('hashchange', useLink);
  use(null);
  useLink();
}

// Logs in with the token of a link from `quorate page-link`, and removes the token from the address.
function useLink() {
  const token = new URLSearchParams(location.hash.slice(1)).get('token');
  if (token === null) return;
  history.replaceState(null, '', location.pathname);
  logIn(`Bearer ${token}`, false);
}

function show(o) {
  const aloud = overview.news(before, o);
  if (aloud) byId('announcement').textContent = aloud;
  if (before === null) showOverview(true);
  // A caller who gets the connections without a credential may be a local administrator.
  if (before === null && credential === null && o.topClients !== null) logIn(null, false);
  before = o;
  overview.show(o);
}

// The login form is in the section of the znodes, or stands alone if the server refuses the overview too.
function showOverview(isShown) {
  byId('overview').hidden = !isShown;
  byId('sections').hidden = !isShown;
  const parent = byId(isShown ? 'znodes' : 'main');
  if (byId('login').parentElement !== parent) parent.append(byId('login'));
}

function tell(state, why) {
  if (state === 'denied' && credential !== null) {
    logOut();
    byId('login-error').textContent = why;
    return;
  }
  if (state === 'denied') {
    before = null;
    overview.forget();
    showOverview(false);
  }
  const live = byId('live');
  live.dataset.state = state === 'denied' ? 'waiting' : state;
  live.textContent = STATES[live.dataset.state];
  if (state === 'broken') byId('announcement').textContent = 'The server does not answer.';
}

// Follows the overview with the credential `wanted`, and hides the znodes.
function use(wanted) {
  credential = wanted;
  stream?.abort();
  stream = new AbortController();
  follow(credential, stream.signal, show, tell);
  znodes.close();
  byId('browser').hidden = true;
  byId('login').hidden = false;
  byId('log-out').hidden = wanted === null;
}

// Opens the znodes if the server admits `wanted`. A local administrator needs no credential.
async function logIn(wanted, isFocused) {
  const error = byId('login-error');
  error.textContent = '';
  if (!/^[\x20-\x7e]*$/.test(wanted ?? '')) {
    error.textContent = 'User and password may only contain ASCII characters.';
    return;
  }
  try {
    // Every admitted caller may read this znode.
    const response = await fetch('v1/znodes?path=/zookeeper/config', { headers: headersOf(wanted), cache: 'no-store' });
    if (response.status === 401 || response.status === 403) {
      if (wanted !== null) error.textContent = await refusal(response);
      return;
    }
  } catch (problem) {
    error.textContent = problem.message;
    return;
  }
  if (wanted !== null) use(wanted);
  byId('login-form').reset();
  byId('browser').hidden = false;
  byId('login').hidden = true;
  znodes.open('/', isFocused);
}

function logOut() {
  use(null);
  byId('user').focus();
}

start();

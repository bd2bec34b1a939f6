// The JSON gateway of the member that has served this page.

/** The page is at …/console/, and the gateway is beside it. */
const home = new URL('../', document.baseURI);

/** How long a call may take. The member itself gives up after some seconds without a leader. */
const patience = 20_000;

/**
 * Sends "login" if the member wants a token, or another one, "away" if it does not answer, and
 * "changed" after a login or logout.
 */
export const events = new EventTarget();

/** The error of a call, with gRPC's code. */
export class Failure extends Error {
  constructor({ code, message }) {
    super(String(message ?? 'The answer is no JSON.').replace(/^etcdserver: /, ''));
    this.code = code;
  }

  /** Whether a login may help. */
  get needsLogin() { return this.code === codes.unauthenticated || this.message === 'user name is empty'; }
}

/** The member does not answer. */
export class Away extends Error {
  constructor() { super('The member does not answer.'); }
}

export const codes = { invalid: 3, notFound: 5, denied: 7, outOfRange: 11, unavailable: 14, unauthenticated: 16 };

const stored = 'etcd-console-session';

/** The user who has logged in. The token is in the storage of this tab, and ends with it. */
export const session = {
  /** Whether the cluster checks permissions; undefined until it has answered. */
  enabled: undefined,
  name: '',
  token: '',
  ...JSON.parse(sessionStorage.getItem(stored) ?? '{}'),
};

function keep(name, token) {
  session.name = name;
  session.token = token;
  if (token) sessionStorage.setItem(stored, JSON.stringify({ name, token }));
  else sessionStorage.removeItem(stored);
}

async function send(path, options, signal) {
  try {
    return await fetch(new URL(path, home), { cache: 'no-store', credentials: 'omit', redirect: 'error', signal, ...options });
  } catch (error) {
    if (error.name === 'AbortError') throw error;
    events.dispatchEvent(new Event('away'));
    throw new Away();
  }
}

const post = (path, body, signal, headers) =>
  send(path, { method: 'POST', body, headers: { 'Content-Type': 'application/json', ...headers, ...(session.token && { Authorization: session.token }) } }, signal);

/** Returns the error of an answer, and asks for a login if that may help. */
function failure(answer) {
  const error = new Failure(answer ?? {});
  if (error.needsLogin) events.dispatchEvent(new Event('login'));
  return error;
}

/** Is like failure, for the reason of a canceled watcher. That may be the text of a gRPC error. */
export function cancellation(reason) {
  const [, name, message = reason] = /^rpc error: code = (\w+) desc = (.*)/s.exec(reason) ?? [];
  return failure({ code: name === 'Unauthenticated' ? codes.unauthenticated : undefined, message });
}

/** Adds the limit of a call to the signal of its view. */
const limited = (signal) => AbortSignal.any([AbortSignal.timeout(patience), ...(signal ? [signal] : [])]);

/** Calls a path of the gateway, such as v3/kv/range. */
export async function call(path, request = {}, signal) {
  const response = await post(path, JSON.stringify(request), limited(signal));
  const answer = await response.json().catch(() => null);
  if (!response.ok || !answer) throw failure(answer);
  return answer;
}

/**
 * Calls a path with any number of requests, and yields each answer. The call ends with the loop of the caller.
 * It fails if the member has no leader, because silence would look like a time without changes.
 */
export async function* stream(path, requests, signal) {
  const response = await post(path, requests.map((r) => JSON.stringify(r)).join('\n'), signal, { 'Grpc-Metadata-Hasleader': 'true' });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let parts = []; // of the incomplete last line
  try {
    for (;;) {
      const { done, value } = await reader.read().catch((error) => {
        if (signal.aborted) throw error;
        events.dispatchEvent(new Event('away'));
        throw new Away();
      });
      if (done) return;
      const lines = value.split('\n');
      for (const line of lines.slice(0, -1)) {
        const answer = JSON.parse(parts.join('') + line);
        parts = [];
        if (!answer.result) throw failure(answer.error ?? answer);
        yield answer.result;
      }
      parts.push(lines.at(-1));
    }
  } finally {
    reader.cancel().catch(() => {}); // fails if the connection is lost
  }
}

/** Reads a page of this member, such as metrics. */
export const page = async (path, signal) => (await send(path, {}, limited(signal))).text();

/** When a URL was last found to be out of reach. Browsers report each attempt as an error. */
const failed = new Map();
const rest = 30_000;

/**
 * Reads a page of another member, or null if this browser cannot: other members may be in another
 * network, or refuse pages of this origin. The token stays here.
 */
export async function foreignPage(url, path, signal) {
  if (Date.now() - failed.get(url) < rest) return null;
  try {
    const response = await fetch(new URL(path, url), { credentials: 'omit', signal: AbortSignal.any([signal, AbortSignal.timeout(3000)]) });
    return response.ok ? await response.text() : null;
  } catch {
    if (!signal.aborted) failed.set(url, Date.now());
    return null;
  }
}

/** Reports whether an error needs no message in a view: the view has closed, or the banner has it. */
export const quiet = (error, signal) => signal.aborted || error instanceof Away;

/** Asks whether the cluster checks permissions. A token that is not valid any more is dropped. Without a quorum, nothing changes. */
export async function refresh() {
  let response = await post('v3/auth/status', '{}', limited());
  if (response.status === 401) {
    keep(session.name, '');
    response = await post('v3/auth/status', '{}', limited());
  }
  if (response.ok) session.enabled = (await response.json()).enabled === true;
}

export async function login(name, password) {
  const { token } = await call('v3/auth/authenticate', { name, password });
  keep(name, token);
  events.dispatchEvent(new Event('changed'));
}

export function logout() {
  keep('', '');
  events.dispatchEvent(new Event('changed'));
}

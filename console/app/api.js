// Requests to this node. The browser adds the session cookie, and the header marks them as coming
// from the console.

const HEADERS = { 'X-Evermind-Console': '1' };

/** A request that failed. `status` is 0 if the node did not respond. */
export class Failure extends Error {
  constructor(status, problem) {
    super(problem?.detail ?? problem?.title ?? `the node responded with status ${status}`);
    this.status = status;
    this.code = problem?.code;
  }
}

/** Called after each request with two flags: the node responded, and the log-in is still valid. */
let onAnswer = () => undefined;

export function watchNode(callback) {
  onAnswer = callback;
}

async function send(method, path, { body, headers, signal } = {}) {
  let response;
  try {
    // Relative, so that the console also works behind a proxy that puts it under another path.
    response = await fetch(`..${path}`, {
      method,
      signal,
      headers: { ...HEADERS, ...(body && { 'Content-Type': 'application/json' }), ...headers },
      body: body && JSON.stringify(body),
    });
  } catch (error) {
    if (signal?.aborted) throw error;
    onAnswer(false, true);
    throw new Failure(0, { detail: 'this node is not responding' });
  }
  const problem = response.ok ? undefined : await response.json().catch(() => undefined);
  // A wrong licence key is 401 too.
  onAnswer(true, problem?.code !== 'unauthorized');
  if (!response.ok) throw new Failure(response.status, problem);
  return response;
}

/** Returns the body of the response; undefined if it has none. */
export async function call(method, path, body, headers) {
  const response = await send(method, path, { body, headers });
  return response.status === 204 ? undefined : response.json();
}

export const get = (path) => call('GET', path);

/** Yields lock events until the signal is aborted or the stream closes. */
export async function* events(path, signal) {
  const response = await send('GET', path, { headers: { Accept: 'application/x-ndjson' }, signal });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const lines = (rest + value).split('\n');
    rest = lines.pop();
    for (const line of lines) if (line) yield JSON.parse(line);
  }
}

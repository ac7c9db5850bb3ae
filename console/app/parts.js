// Components and helpers shared by the views.

import htm from './htm.js';
import { Component, h } from './preact.js';
import { events } from './api.js';

export const html = htm.bind(h);

/** Formats a duration: "850 ms", "12 s", "3 min 5 s", "2 h 10 min". */
export function duration(ms) {
  if (ms < 1000) return `${Math.max(0, Math.round(ms))} ms`;
  const s = Math.floor(ms / 1000);
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`;
}

/** Formats an API timestamp in the browser's time zone. */
export const date = (text) => (text ? new Date(text).toLocaleString() : '–');

/** A table. Each row has a `key`. */
export const Table = ({ caption, head, rows, empty }) => html`
  <div class="scrolls" tabindex="0" role="region" aria-label=${caption}>
    <table>
      <caption>${caption}</caption>
      <thead><tr>${head.map((name) => html`<th scope="col">${name}</th>`)}</tr></thead>
      <tbody>
        ${rows.length > 0 ? rows : html`<tr><td colspan=${head.length} class="empty">${empty}</td></tr>`}
      </tbody>
    </table>
  </div>
`;

/** Shows a request error, also to screen readers. An unreachable node has its own banner. */
export const Trouble = ({ error }) =>
  html`<p role="alert" class="trouble">${error?.status === 0 ? undefined : error?.message}</p>`;

/** A view that polls. A subclass implements `read()`, which returns the next state. */
export class Live extends Component {
  every = 5000;
  #timer;
  #isGone = false;
  #again = false;
  #isReading = false;
  #soon;
  #last = 0;

  componentDidMount() {
    this.refresh();
  }

  componentWillUnmount() {
    this.#isGone = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#soon);
  }

  /** Reads at most twice a second, however often this is called. */
  refreshSoon = () => {
    const read = () => {
      this.#soon = undefined;
      void this.refresh();
    };
    this.#soon ??= setTimeout(read, Math.max(0, this.#last + 500 - Date.now()));
  };

  /** Reads now, and once more if it is called again during the read. */
  refresh = async () => {
    if (this.#isReading) {
      this.#again = true;
      return;
    }
    this.#isReading = true;
    clearTimeout(this.#timer);
    do {
      this.#again = false;
      this.#last = Date.now();
      try {
        const state = await this.read();
        if (!this.#isGone) this.setState({ ...state, error: undefined });
      } catch (error) {
        if (!this.#isGone) this.setState({ error });
      }
    } while (this.#again && !this.#isGone);
    this.#isReading = false;
    if (!this.#isGone) this.#timer = setTimeout(this.refresh, this.every);
  };

  /** Runs an action of the user, and shows its failure or its result. */
  act = async (action) => {
    try {
      this.setState({ failed: undefined, done: await action() });
    } catch (failed) {
      this.setState({ failed, done: undefined });
    }
    await this.refresh();
  };
}

/**
 * Calls `onEvent` for each event of the visitor's locks, and resumes after the last cursor on a
 * failure. Returns a function that stops the stream.
 */
export function follow(visitor, onEvent) {
  const path = visitor.operator ? '/admin/events' : '/v1/events';
  const end = new AbortController();
  const run = async () => {
    let after;
    while (!end.signal.aborted) {
      try {
        for await (const event of events(after ? `${path}?after=${after}` : path, end.signal)) {
          after = event.cursor ?? after;
          onEvent(event);
        }
      } catch (error) {
        // The node is down, an election is in progress, or the node restarted and lost older
        // events.
        if (error.code === 'cursor_gone') after = undefined;
      }
      await new Promise((resolve) => setTimeout(resolve, 1000));
    }
  };
  void run();
  return () => end.abort();
}

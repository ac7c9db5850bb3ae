import { useEffect, useRef, useState } from '../ui/html.js';
import { get, pause } from './api.js';

/** @import { Failure } from './api.js' */

/** The shortest interval between two reads, however often `reload` is called. */
const GAP_MS = 400;

/**
 * Reads `path` every `everyMs` while the page is visible. After a failure, `data` keeps the last
 * response, which arrived at the time `at`.
 * @template [T=any] @param {string | undefined} path
 * @returns {{ data?: T, error?: Failure, at: number, reload: () => void }}
 */
export function useRead(path, everyMs = 5000) {
  const [state, setState] = useState(/** @type {{ path?: string, data?: T, error?: Failure, at: number }} */ ({ at: 0 }));
  const wake = useRef(() => {});
  const reload = useRef(() => wake.current()).current;
  useEffect(() => {
    if (!path) return undefined;
    const end = new AbortController();
    const { signal } = end;
    const run = async () => {
      while (!signal.aborted) {
        const woken = new Promise((resolve) => (wake.current = () => resolve(undefined)));
        const result = await get(path, signal).then(
          (data) => ({ data, at: Date.now(), error: undefined }),
          (error) => ({ error }),
        );
        if (signal.aborted) return;
        setState((old) => ({ ...(old.path === path ? old : { at: 0 }), ...result, path }));
        await Promise.all([pause(GAP_MS), Promise.race([woken, pause(Math.min(everyMs, 2 ** 30))])]);
        while (document.hidden && !signal.aborted) await pause(GAP_MS);
      }
    };
    void run();
    return () => end.abort();
  }, [path, everyMs]);
  return { ...(state.path === path ? state : { at: 0 }), reload };
}

import { describe, expect, test } from 'vitest';

import { type Asked, type Faked, after, faked } from '../harness/faked.ts';

const FREE = { status: 404, code: 'lock_not_found' };
const GONE = { status: 410, code: 'cursor_gone' };
const page = (cursor: string, ...events: object[]) => ({ cursor, events });
const event = (type: string, fencingToken: number) => ({ type, key: 'k', fencingToken });

/** Answers the requests to `/v1/locks` and for a new cursor in order, and polls by their cursor. */
function script(locks: Faked[], cursors: string[], polls: Record<string, Faked>) {
  return ({ path, fields }: Asked): Faked => {
    if (path === '/v1/locks') return locks.shift() ?? 'hang';
    return 'after' in fields ? (polls[fields['after'] as string] ?? 'hang') : page(cursors.shift() ?? '');
  };
}

/** Returns the items that `source` yields within `ms`. */
async function collect<T>(ms: number, source: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = [];
  const run = async () => {
    for await (const item of source) items.push(item);
  };
  expect(await after(ms, run())).toBe('pending');
  return items;
}

describe('a watcher', () => {
  test('has its new cursor before it yields `lagged`', async () => {
    const cursors = ['a', 'b'];
    const { evermind } = faked(script([], cursors, { a: GONE }));
    expect(await after(1_000, evermind.events().next())).toMatchObject({ value: { type: 'lagged' } });
    expect(cursors).toEqual([]);
  });

  test('skips the events that its snapshot reflects, and reads every page', async () => {
    const locks = [
      { locks: [{ key: 'delayed', fencingToken: 1, delay: 5 }], cursor: 'more' },
      { locks: [{ key: 'k', fencingToken: 5 }], cursor: null },
    ];
    const old = [event('granted', 4), event('released', 4), event('granted', 5)];
    const news = [event('released', 5), event('granted', 6)];
    const { evermind, sent } = faked(script(locks, ['a'], { a: page('b', ...old, ...news) }));
    const start = [event('held', 5), { type: 'progress', cursor: 'a' }];
    expect(await collect(1_000, evermind.events({ snapshot: true }))).toEqual([...start, ...news]);
    expect(sent('/v1/locks')[1]).toMatchObject({ cursor: 'more' });
  });

  test('resumes after its cursor after an outage, and reports the retries', async () => {
    const answer = script([], [], { a: page('b', event('granted', 1)) });
    const { evermind, troubles } = faked((asked) =>
      performance.now() < end ? { status: 503, code: 'no_leader' } : answer(asked),
    );
    const end = performance.now() + 70_000;
    expect(await collect(80_000, evermind.events({ after: 'a' }))).toEqual([event('granted', 1)]);
    expect(troubles[0]).toMatchObject({ type: 'retry', path: '/v1/events', error: { code: 'no_leader' } });
  });

  test('ends after an error that a retry cannot fix', async () => {
    const { evermind } = faked(() => ({ status: 401, code: 'unauthorized' }));
    expect(await after(1_000, evermind.observeLeader('k').next())).toMatchObject({ name: 'AuthError' });
  });

  test.for([[['http://a', 'http://b', 'http://c']], [['http://proxy']]])(
    'leaves two unresponsive nodes within 10 s, with one poll at a time: %j',
    async ([endpoint]) => {
      let polls = 0;
      const { evermind } = faked(() => (++polls === 3 ? page('b', event('granted', 1)) : 'hang'), {
        endpoint,
      });
      const next = evermind.events({ after: 'a' }).next();
      await after(4_000, next);
      expect(polls).toBe(1);
      expect(await after(5_500, next)).toMatchObject({ value: event('granted', 1) });
    },
  );
});

test('an observer reports the current leader after each gap, once', async () => {
  const held = (fencingToken: number) => ({ key: 'k', fencingToken });
  const locks = [held(1), held(1), FREE, held(2), { ...held(2), released: true }];
  const { evermind } = faked(script(locks, ['a', 'a', 'a', 'a', 'b'], { a: GONE }));
  const leaders = await collect(4_000, evermind.observeLeader('k'));
  expect(leaders.map((leader) => leader?.fencingToken)).toEqual([1, undefined, 2, undefined]);
});

test('an observer ignores an outcome that frees no lock', async () => {
  const { evermind } = faked(
    script([{ key: 'k', fencingToken: 1 }], ['a'], { a: page('b', event('finished', 1)) }),
  );
  expect(await collect(1_000, evermind.observeLeader('k'))).toMatchObject([{ fencingToken: 1 }]);
});

test('a candidate is marked as a standby, also beside metadata of its caller', async () => {
  const { evermind, sent } = faked(() => 'hang');
  const options = { value: 'ann', metadata: { zone: 'a' } };
  await after(
    100,
    evermind.elect('k', options, () => undefined),
  );
  expect(sent('/lock/acquire')).toMatchObject([{ metadata: { election: true, zone: 'a' } }]);
});

test('a snapshot does not pass the flag of a read as the details of a forced release', async () => {
  const { evermind } = faked(
    script([{ key: 'k', fencingToken: 1, released: true, forced: true }], ['a'], {}),
  );
  const [held] = await collect(1_000, evermind.events({ key: 'k', snapshot: true }));
  expect(held).toEqual({ ...event('held', 1), released: true });
});

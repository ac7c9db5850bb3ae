import * as api from '@opentelemetry/api';
import { expect, test, vi } from 'vitest';

import { openTelemetry } from '@evermind-sh/sdk';

import manifest from '../../packages/sdk/package.json' with { type: 'json' };
import { faked, healthy } from '../harness/faked.ts';

const TRACEPARENT = `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`;

test('the OpenTelemetry adapter records a span, and sends the trace context', async () => {
  const tracer = api.trace.getTracer('test');
  const startSpan = vi.spyOn(tracer, 'startSpan');
  vi.spyOn(api.trace, 'getTracer').mockReturnValue(tracer);
  api.propagation.setGlobalPropagator({
    inject(_, carrier, setter) {
      setter.set(carrier, 'traceparent', TRACEPARENT);
    },
    extract: (context) => context,
    fields: () => [],
  });
  const { evermind, seen } = faked(healthy, openTelemetry(api));
  await evermind.withLock('k', () => 0);
  const attributes = { 'evermind.lock.key': 'k', 'evermind.outcome': 'granted' };
  expect(startSpan.mock.calls).toMatchObject([['evermind.acquire', { attributes }]]);
  expect(seen.map(({ headers }) => headers['traceparent'])).toEqual([TRACEPARENT, TRACEPARENT]);
  expect(seen[0]?.headers['User-Agent']).toBe(`evermind-typescript/${manifest.version}`);
});

test('a trace context cannot add a header', async () => {
  const { evermind, seen } = faked(healthy, { traceparent: () => `${TRACEPARENT}\r\nX: y` });
  await evermind.cluster();
  expect(seen[0]?.headers).not.toHaveProperty('traceparent');
});

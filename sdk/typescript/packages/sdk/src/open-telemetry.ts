import type { EvermindOptions } from './client/options.js';

/** The value of `SpanStatusCode.ERROR`. */
const ERROR = 2;

type Attributes = Record<string, string | undefined>;

/** The subset of the module `@opentelemetry/api` that {@link openTelemetry} uses. */
export interface OpenTelemetryApi {
  readonly context: { active(): unknown };
  readonly propagation: { inject(context: unknown, carrier: object): void };
  readonly trace: {
    getTracer(name: string): {
      startSpan(
        name: string,
        options: { startTime: Date; attributes: Attributes },
      ): { setStatus(status: { code: number }): unknown; end(): void };
    };
  };
  readonly metrics: {
    getMeter(name: string): {
      createCounter(name: string): { add(value: number, attributes: Attributes): void };
    };
  };
}

/**
 * Returns client options that record the span `evermind.acquire`, count all events in the metric
 * `evermind.client.events`, and send the caller's trace context. Call it after OpenTelemetry is set up.
 *
 * ```ts
 * import * as api from '@opentelemetry/api';
 * const evermind = new Evermind({ ...openTelemetry(api) });
 * ```
 */
export function openTelemetry(api: OpenTelemetryApi): Pick<EvermindOptions, 'onEvent' | 'traceparent'> {
  const tracer = api.trace.getTracer('evermind');
  const events = api.metrics.getMeter('evermind').createCounter('evermind.client.events');
  return {
    traceparent() {
      const carrier: Attributes = {};
      api.propagation.inject(api.context.active(), carrier);
      return carrier['traceparent'];
    },
    onEvent(event) {
      events.add(1, { 'evermind.event': event.type });
      if (event.type !== 'acquire') return;
      const span = tracer.startSpan('evermind.acquire', {
        startTime: new Date(Date.now() - event.waited),
        attributes: { 'evermind.lock.key': event.key, 'evermind.outcome': event.outcome },
      });
      if (event.outcome === 'failed') span.setStatus({ code: ERROR });
      span.end();
    },
  };
}

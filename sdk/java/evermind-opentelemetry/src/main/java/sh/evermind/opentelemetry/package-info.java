/** Spans and metrics of the client: see {@link sh.evermind.opentelemetry.EvermindTelemetry}. */
package sh.evermind.opentelemetry;

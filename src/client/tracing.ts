/** An interceptor that emits OpenTelemetry messaging spans and carries their context in message headers. */

import { headerText } from '../records/properties.ts';
import type { RecordHeader } from '../records/record.ts';
import { toError } from './errors.ts';
import type { Interceptor } from './interceptors.ts';
import { type OutgoingMessage, recordHeaders, type Sent } from './message.ts';

type Attributes = Record<string, string | number>;

interface Span {
  setAttributes(attributes: Attributes): unknown;
  setStatus(status: { code: number; message: string }): unknown;
  end(): void;
}

/** The part of `@opentelemetry/api` that is used. The application passes its own copy, so the client depends on none. */
export interface OpenTelemetryApi {
  readonly SpanKind: { readonly PRODUCER: number; readonly CONSUMER: number; readonly CLIENT: number };
  readonly SpanStatusCode: { readonly ERROR: number };
  readonly context: { active(): unknown; with(context: unknown, run: () => Promise<void>): unknown };
  readonly propagation: {
    inject(context: unknown, carrier: unknown): void;
    extract(context: unknown, carrier: unknown, getter: unknown): unknown;
  };
  readonly trace: {
    getTracer(name: string): { startSpan(name: string, options: unknown, context: unknown): Span };
    getSpan(context: unknown): unknown;
    setSpan(context: unknown, span: Span): unknown;
  };
}

const HEADER_GETTER = { get: headerText, keys: (headers: readonly RecordHeader[]) => headers.map(({ key }) => key) };

const locationOf = ({ partition, offset }: Sent): Attributes => ({
  'messaging.destination.partition.id': String(partition),
  'messaging.callboard.offset': offset,
});

/**
 * Emits `send`, `receive` and `process` spans through the globally registered tracer provider and propagator.
 * @example
 * import * as otel from '@opentelemetry/api';
 * const client = await connect({ interceptors: [tracing(otel)] });
 */
export function tracing(api: OpenTelemetryApi): Interceptor {
  const { context, propagation, trace, SpanKind, SpanStatusCode } = api;
  const tracer = trace.getTracer('callboard');
  const sending = new WeakMap<OutgoingMessage, Span>();
  const extract = (headers: readonly RecordHeader[]): unknown =>
    propagation.extract(context.active(), headers, HEADER_GETTER);

  function start(operation: string, kind: number, topic: string, parent: unknown, extra: Attributes = {}): Span {
    const attributes = {
      'messaging.system': 'callboard',
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      'messaging.destination.name': topic,
      ...extra,
    };
    return tracer.startSpan(`${operation} ${topic}`, { kind, attributes }, parent);
  }

  function markFailed(span: Span, thrown: unknown): void {
    const { code, message } = toError(thrown);
    span.setAttributes({ 'error.type': code });
    span.setStatus({ code: SpanStatusCode.ERROR, message });
  }

  return {
    beforeSend(message) {
      const headers = recordHeaders(message.headers);
      // Outside any span, a forwarded message continues the trace in its headers.
      const parent = trace.getSpan(context.active()) === undefined ? extract(headers) : context.active();
      const span = start('send', SpanKind.PRODUCER, message.topic, parent);
      const injected: Record<string, string> = {};
      propagation.inject(trace.setSpan(parent, span), injected);
      const kept = headers
        .filter(({ key }) => !Object.hasOwn(injected, key))
        .map(({ key, value }) => [key, value] as const);
      const traced = { ...message, headers: [...kept, ...Object.entries(injected)] };
      sending.set(traced, span);
      return traced;
    },
    afterSend(message, { sent, error }) {
      const span = sending.get(message) as Span;
      if (sent !== undefined) span.setAttributes(locationOf(sent));
      if (error !== undefined) markFailed(span, error);
      span.end();
    },
    beforeConsume(message) {
      start('receive', SpanKind.CLIENT, message.topic, extract(message.headers), locationOf(message)).end();
    },
    async aroundHandler(message, next) {
      const parent = extract(message.headers);
      const span = start('process', SpanKind.CONSUMER, message.topic, parent, locationOf(message));
      try {
        await context.with(trace.setSpan(parent, span), next);
      } catch (error) {
        markFailed(span, error);
        throw error;
      } finally {
        span.end();
      }
    },
  };
}

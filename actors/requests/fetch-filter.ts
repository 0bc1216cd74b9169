/** Passes a fetch session's reads through its filter, in a pool thread so that other clients are not delayed. */

import type { FilteredBatches, FilterInput } from '../../src/core/log/search/filter-batches.ts';
import { failed, type Result } from '../../src/model/faults.ts';
import { MIB } from '../../src/model/limits.ts';
import { SchemaLayouts } from '../messaging/schema-layouts.ts';
import type { PartitionResponse } from '../partition/contract.ts';
import type { RequestContext } from './request-context.ts';

type OnRead = (
  response: Extract<PartitionResponse, { type: 'records' | 'refused' }> & { readonly scannedBytes?: number },
) => void;
type OnFiltered = (filtered: Result<FilteredBatches>) => void;

const LAYOUT_CHARS_MAX = 16 * MIB;
const REMEMBERED_IDS_MAX = 32;

export class FetchFilter {
  readonly expression: string;
  readonly #context: RequestContext;
  /** Null unless the filter reads values. */
  readonly #layouts: SchemaLayouts | null;
  /** The schemas of recent reads. Their layouts go with each pool call, which thus rarely has to be repeated. */
  #schemaIds: readonly number[] = [];

  constructor(context: RequestContext, expression: string, readsValue: boolean) {
    this.expression = expression;
    this.#context = context;
    this.#layouts = readsValue
      ? new SchemaLayouts(context.metadata, {
          monotonic: () => context.monotonic(),
          after: (ms, then) => context.actor.alarm(context.monotonic() + ms, then),
          run: (functionName, argument, then) => context.poolCalls.run(functionName, argument, then),
        })
      : null;
  }

  before(then: OnRead): OnRead {
    return (response) => {
      if (response.type === 'refused' || response.bytes.length === 0) return then(response);
      const { arenaRef, bytes, ...read } = response;
      this.#withLayouts(bytes, this.#schemaIds, new Map(), (filtered) => {
        arenaRef?.release();
        if (filtered.ok) then({ ...read, ...filtered.value, scannedBytes: bytes.length });
        else then({ type: 'refused', request: read.request, fault: filtered.fault });
      });
    };
  }

  #withLayouts(bytes: Uint8Array, ids: readonly number[], texts: Map<number, string>, then: OnFiltered): void {
    const layouts = this.#layouts;
    let missing: number | undefined;
    let chars = 0;
    for (const id of ids) {
      const text = texts.get(id) ?? layouts?.text(id);
      if (text === undefined) missing ??= id;
      else texts.set(id, text);
      chars += text?.length ?? 0;
    }
    if (chars > LAYOUT_CHARS_MAX) {
      this.#schemaIds = [];
      then(failed('INVALID_REQUEST', `the schemas of one read exceed ${LAYOUT_CHARS_MAX} characters`));
    } else if (missing === undefined) this.#run(bytes, texts, then);
    else layouts?.load(missing, (text) => this.#withLayouts(bytes, ids, texts.set(missing, text), then));
  }

  #run(bytes: Uint8Array, texts: Map<number, string>, then: OnFiltered): void {
    const schemas = this.#layouts && { schemas: { idMax: this.#layouts.idMax, layouts: [...texts] } };
    const input: FilterInput = { bytes, filter: this.expression, ...schemas };
    this.#context.poolCalls.run('filterFetched', input, (failure, result) => {
      const filtered = (failure === null ? result : { ok: false, fault: failure }) as Result<
        FilteredBatches | number[]
      >;
      if (!filtered.ok || !Array.isArray(filtered.value)) return then(filtered as Result<FilteredBatches>);
      this.#schemaIds = [...new Set([...this.#schemaIds, ...filtered.value])].slice(-REMEMBERED_IDS_MAX);
      this.#withLayouts(bytes, filtered.value, texts, then);
    });
  }
}

export const filtering = (filter: FetchFilter | null, then: OnRead): OnRead => filter?.before(then) ?? then;

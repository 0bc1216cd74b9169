/** What the handler of a gRPC method gets. */
import type { GrpcMethod } from '../../../src/model/rocketmq/options.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { CODE, type GrpcResponse, type GrpcStatus } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import type { Caller } from '../caller.ts';
import type { Filters } from '../filters.ts';
import type { Popper } from '../popping.ts';
import type { GrpcClients, Identity } from './clients.ts';
import type { Renewals } from './renewals.ts';
import type { Telemetry } from './telemetry.ts';

export interface Call<M extends GrpcMethod> {
  readonly caller: Caller;
  readonly identity: Identity;
  readonly clients: GrpcClients;
  readonly filters: Filters;
  readonly popper: Popper;
  readonly renewals: Renewals;
  readonly telemetry: Telemetry;
  isOpen(): boolean;
  /** For methods that stream their response. */
  write(response: GrpcResponse<M>): void;
}

export const OK: GrpcStatus = { code: CODE.ok, message: 'OK' };

export const statusOf = (outcome: unknown): GrpcStatus =>
  outcome instanceof RocketmqError ? { code: outcome.grpcCode, message: outcome.message } : OK;

export function overallStatus(entries: readonly { readonly status: GrpcStatus }[]): GrpcStatus {
  const first = entries[0]?.status ?? OK;
  return entries.every(({ status }) => status.code === first.code)
    ? first
    : { code: CODE.multipleResults, message: 'the entries have different results' };
}

/** The calls that the native protocol exposes, by name and by the kind of their frames. */
import type { NativeCall } from '../../requests/call.ts';
import { CALLS, type NativeCallName, type Reply, type Request } from '../../requests/request.ts';

export const calls = Object.fromEntries(
  Object.entries(CALLS).filter(([, call]) => 'kind' in call),
) as unknown as Readonly<Record<NativeCallName, NativeCall<Request, Reply>>>;

const byKind: ReadonlyMap<number, NativeCallName> = new Map(
  (Object.keys(calls) as NativeCallName[]).map((name) => [calls[name].kind, name]),
);

/** Returns the call name for a frame kind, or undefined if the kind is unknown. */
export function callOfKind(kind: number): NativeCallName | undefined {
  return byKind.get(kind);
}

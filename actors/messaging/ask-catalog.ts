/** Sends a request to the catalog of the sender's node. */

import { ok, type Result } from '../../src/model/faults.ts';
import type { NodeId } from '../../src/model/ids.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import { numbered, type RequestTracker, type Unnumbered } from './request-tracker.ts';

export type CatalogCall = Unnumbered<CatalogRequest>;
export type CatalogReply<Type> = Extract<CatalogResponse, { readonly type: Type }>;

/** @param deadline in monotonic ms. */
export function askCatalog<Type extends CatalogResponse['type']>(
  { tracker, node }: { readonly tracker: RequestTracker; readonly node: NodeId },
  call: CatalogCall,
  deadline: number,
  then: (reply: Result<CatalogReply<Type>>) => void,
): void {
  const settle = (response: CatalogResponse): void =>
    then(response.type === 'refused' ? { ok: false, fault: response.fault } : ok(response as CatalogReply<Type>));
  tracker.ask(catalogAddress(node), numbered<CatalogRequest>(call), settle, deadline);
}

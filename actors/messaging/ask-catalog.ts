/** Sends a request to the catalog of the sender's node. */

import type { Context } from '../../runtime/actor.ts';
import type { Unnumbered } from '../../runtime/ask.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';

export type CatalogCall = Unnumbered<CatalogRequest>;
export type CatalogReply<Type> = Extract<CatalogResponse, { readonly type: Type }>;

/** @param deadline in monotonic ms. */
export function askCatalog<Type extends CatalogResponse['type']>(
  actor: Context<never>,
  call: CatalogCall,
  deadline: number,
  then: (reply: Result<CatalogReply<Type>>) => void,
): void {
  const settle = (response: CatalogResponse): void =>
    then(response.type === 'refused' ? { ok: false, fault: response.fault } : ok(response as CatalogReply<Type>));
  actor.ask(catalogAddress(actor.node), call, settle, deadline);
}

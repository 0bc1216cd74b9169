/** A client quota is divided among the live nodes. */
import test from 'ava';
import { answerQuery } from '../../../actors/catalog/requests.ts';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import type { NodeId } from '../../../src/model/ids.ts';
import type { ClusterNode } from '../../../src/model/metadata/cluster.ts';

function charge(produceRate: number, liveness: boolean[]) {
  const catalog = new Catalog();
  catalog.quotas.put({ client: 'app', produceRate });
  for (const [id, alive] of liveness.entries())
    catalog.shared.cluster.nodes.set(id as NodeId, { id, alive, state: 'active' } as ClusterNode);
  return answerQuery(catalog, { type: 'charge', request: 1, client: 'app', kind: 'produce', amount: 3_000 }, 0);
}

test('a node throttles like a standalone node with its share of the rate', (t) => {
  t.notDeepEqual(charge(2_000, []), charge(3_000, []));
  t.deepEqual(charge(6_000, [true, true, true]), charge(2_000, []));
  t.deepEqual(charge(6_000, [true, true, false]), charge(3_000, []));
});

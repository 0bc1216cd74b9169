/** In a cluster, a redriven message never replaces a later version of its key. */
import test from 'ava';
import { startConnectorCluster } from '../../../support/connectors/harness.ts';
import { race } from '../../../support/connectors/redrive.ts';

test('a version that arrives at another node during a redrive is written after it', (t) =>
  race(t, startConnectorCluster));

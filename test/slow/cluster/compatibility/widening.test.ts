/** An operator adds partitions to the MQTT topic of a cluster of commit 75638888, and nothing is lost. */
import test from 'ava';
import { widen } from '../../../support/compatibility/widening.ts';

test.serial('a cluster of three nodes', (t) => widen(t, 'cluster', 1));

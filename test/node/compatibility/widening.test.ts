/** The MQTT topic in the folders of commit 75638888 has one partition. An operator can add more, and nothing is lost. */
import test from 'ava';
import { widen } from '../../support/compatibility/widening.ts';

test.serial('a standalone node with two shards', (t) => widen(t, 'standalone', 2));

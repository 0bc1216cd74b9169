/** Lookups, filters and half messages across a kill of a single node. */
import test from 'ava';
import { loseEachNode } from '../../support/filters/failover.ts';

test.serial('on one node, results stay exact and half messages are published once', loseEachNode, 1);

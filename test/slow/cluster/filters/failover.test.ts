/** Lookups, filters and half messages across the loss of each node of a cluster. */
import test from 'ava';
import { loseEachNode } from '../../../support/filters/failover.ts';

test.serial('on three nodes, results stay exact and half messages are published once', loseEachNode, 3);

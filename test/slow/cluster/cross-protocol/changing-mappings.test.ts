/** MQTT and AMQP clients keep working while a cluster's mapped topics are created and deleted. */
import test from 'ava';
import { check } from '../../../support/cross-protocol/changing-mappings.ts';

test.serial("MQTT clients keep working while a cluster's mappings change", check, 'mqtt', 3);
test.serial("AMQP clients keep working while a cluster's mappings change", check, 'amqp', 3);

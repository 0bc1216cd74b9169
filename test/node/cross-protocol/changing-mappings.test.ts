/** MQTT and AMQP clients keep working while mapped topics that they do not use are created and deleted. */
import test from 'ava';
import { check } from '../../support/cross-protocol/changing-mappings.ts';

test.serial('MQTT clients connect and subscribe while other mappings change', check, 'mqtt', 1);
test.serial('AMQP clients connect and publish while other mappings change', check, 'amqp', 1);

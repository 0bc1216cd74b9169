/** MQTT and AMQP clients keep working while mapped topics that they do not use are created and deleted. */
import test from 'ava';
import { deploy } from '../../slow/clients/deployment.ts';
import { checkOn } from '../../support/cross-protocol/changing-mappings.ts';

const deployment = await deploy(1);
test.after.always(() => deployment.stop());

test.serial('MQTT clients connect and subscribe while other mappings change', checkOn, 'mqtt', deployment);
test.serial('AMQP clients connect and publish while other mappings change', checkOn, 'amqp', deployment);

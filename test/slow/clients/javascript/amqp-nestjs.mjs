/** Checks NestJS's RabbitMQ transport: node amqp-nestjs.mjs PACKAGES_FOLDER CLIENT_PORT SERVICE_PORT */
import { deepStrictEqual, rejects } from 'node:assert';
import { createRequire } from 'node:module';
import { join } from 'node:path';

const [folder, clientPort, servicePort] = process.argv.slice(2);
const require = createRequire(join(folder, 'index.js'));
require('reflect-metadata');
const { Controller, Module } = require('@nestjs/common');
const { NestFactory } = require('@nestjs/core');
const { ClientProxyFactory, Ctx, EventPattern, MessagePattern, Payload, RpcException, Transport } =
  require('@nestjs/microservices');
const { firstValueFrom, lastValueFrom, range, timeout, toArray } = require('rxjs');

const transportAt = (port, options) => ({
  transport: Transport.RMQ,
  options: { urls: [`amqp://guest:guest@127.0.0.1:${port}`], queue: 'nest', persistent: true, ...options },
});
const ack = (context) => context.getChannelRef().ack(context.getMessage());
const { promise: redelivered, resolve: onRedelivery } = Promise.withResolvers();

class Handlers {
  sum(numbers, context) {
    ack(context);
    return numbers.reduce((a, b) => a + b);
  }

  count(length, context) {
    ack(context);
    return range(0, length);
  }

  fail(text, context) {
    ack(context);
    throw new RpcException(text);
  }

  created(event, context) {
    const message = context.getMessage();
    if (!message.fields.redelivered) return context.getChannelRef().nack(message);
    ack(context);
    onRedelivery(event);
  }
}

// JavaScript has no decorator syntax, so they are applied as functions.
for (const name of ['sum', 'count', 'fail', 'created']) {
  const { prototype } = Handlers;
  Payload()(prototype, name, 0);
  Ctx()(prototype, name, 1);
  const pattern = name === 'created' ? EventPattern : MessagePattern;
  pattern(name)(prototype, name, Object.getOwnPropertyDescriptor(prototype, name));
}
class Application {}
Controller()(Handlers);
Module({ controllers: [Handlers] })(Application);

const service = await NestFactory.createMicroservice(Application, {
  ...transportAt(servicePort, { noAck: false, prefetchCount: 5 }),
  logger: ['error'],
});
await service.listen();
const client = ClientProxyFactory.create(transportAt(clientPort));
const send = (pattern, data) => client.send(pattern, data).pipe(timeout(60_000));

const numbers = Array.from({ length: 200 }, (_, index) => index);
deepStrictEqual(
  await Promise.all(numbers.map((number) => firstValueFrom(send('sum', [number, number])))),
  numbers.map((number) => 2 * number),
);
deepStrictEqual(await lastValueFrom(send('count', numbers.length).pipe(toArray())), numbers);
await rejects(firstValueFrom(send('fail', 'no stock')), { message: 'no stock' });
await lastValueFrom(client.emit('created', { id: 7 }), { defaultValue: null });
deepStrictEqual(await redelivered, { id: 7 });
await client.close();
await service.close();

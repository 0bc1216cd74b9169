/** The types of typed calls and jobs. `tsc` checks this file, and fails if a line after `@ts-expect-error` compiles. */
import test from 'ava';
import * as v from 'valibot';
import type { Client } from '../../../src/client/index.ts';
import { defineActors, type JobAnswer, type KeyedActor, withInput } from '../../../src/plugins/index.ts';

type State = { status: 'new' | 'open'; total: number };

type Payments = { charge: (data: { cents: number }) => string };

const reopen = (self: KeyedActor<State>): void => {
  self.state.status = 'open';
};

const stock = defineActors({
  name: 'stock',
  initial: () => ({ left: 1 }),
  on: {
    reserve(self, order: string) {
      self.actors<typeof orders>('orders').sendTo(order).place({ total: self.state.left });
    },
  },
});

const orders = defineActors({
  name: 'orders',
  initial: (_key): State => ({ status: 'new', total: 0 }),
  on: {
    place(self, order: { total: number }) {
      reopen(self);
      self.state.total = order.total;
      self.actors<typeof stock>('stock').sendTo('pen').reserve(self.key);
      self.actors<typeof orders>().sendTo(self.key).total();
      // @ts-expect-error: the handler does not exist.
      self.actors<typeof orders>().sendTo(self.key).totl();
      self.actors().sendTo(self.key).total();
      // @ts-expect-error: the handler does not exist.
      self.actors().sendTo(self.key).totl();
      // @ts-expect-error: the input has another type.
      self.actors<typeof stock>('stock').sendTo('pen').reserve(1);
      // @ts-expect-error: the state has no such member.
      self.state.typo = 1;
      return self.state.status;
    },
    pay(self) {
      const charges = self.jobs<Payments>('charges');
      charges.add('charge', { cents: 1 }, { replyTo: 'paid' });
      self.jobs<Payments, typeof orders>('charges').add('charge', { cents: 1 }, { replyTo: 'paid' });
      // @ts-expect-error: the job does not exist.
      charges.add('chrage', { cents: 1 });
      // @ts-expect-error: the data has another type.
      charges.add('charge', { cents: '1' });
      // @ts-expect-error: the handler does not exist.
      charges.add('charge', { cents: 1 }, { replyTo: 'payd' });
      // @ts-expect-error: the handler takes another result.
      self.jobs<Payments, typeof orders>('charges').add('charge', { cents: 1 }, { replyTo: 'counted' });
    },
    paid: (_self, answer: JobAnswer<string>) => answer.state,
    counted: (_self, answer: JobAnswer<number>) => answer.state,
    total: async (self) => self.state.total,
    note: (_self, text?: string) => text,
    add: withInput(v.pipe(v.string(), v.transform(Number)), (self, amount) => {
      // @ts-expect-error: the schema's output is a number.
      amount satisfies string;
      return self.state.total + amount;
    }),
  },
});

const counter = defineActors<number>({ name: 'counter', initial: () => 0, on: { read: (self) => self.state } });

const mixed = defineActors({
  name: 'mixed',
  initial: () => 0,
  on: { read: (self) => self.state },
  receive: (message, self) => self.reply(self.state + message.offset),
});

async function callers(client: Client): Promise<void> {
  const actors = client.actors<typeof orders>('orders');
  const order = actors.get('A-17');
  (await order.place({ total: 1 }, { requestId: 'a', timeoutMs: 100 })) satisfies 'new' | 'open';
  (await order.total()) satisfies number;
  (await order.add('1')) satisfies number;
  await order.note();
  await order.total(undefined, { timeoutMs: 100 });
  await actors.sendTo('A-17').place({ total: 1 }, { requestId: 'a' });
  (await actors.state('A-17'))?.state satisfies State | undefined;
  (await client.actors<State>('orders').state('A-17'))?.state satisfies State | undefined;
  await client.actors('orders').get('A-17').anything?.(1);
  await client.actors<typeof mixed>('mixed').send('a', { any: 1 });
  await client.actors<typeof counter>('counter').ask('a', 1);
  // @ts-expect-error: the actors have no receive handler.
  await actors.send('A-17', { typo: 1 });
  // @ts-expect-error: the actors have no receive handler.
  await actors.ask('A-17', { typo: 1 });
  // @ts-expect-error: the handler does not exist.
  await order.plase({ total: 1 });
  // @ts-expect-error: the input has another member.
  await order.place({ typo: 1 });
  // @ts-expect-error: the input is missing.
  await order.place();
  // @ts-expect-error: the handler takes no input.
  await order.total({ timeoutMs: 100 });
  // @ts-expect-error: the schema's input is text.
  await order.add(1);
  // @ts-expect-error: the result has another type.
  (await order.place({ total: 1 })) satisfies number;
  // @ts-expect-error: a send checks its input too.
  await actors.sendTo('A-17').place({ total: '1' });
  // @ts-expect-error: with a type argument for defineActors, no handler is inferred.
  await client.actors<typeof counter>('counter').get('a').read();
  // @ts-expect-error: a send has no result.
  (await actors.sendTo('A-17').total()) satisfies number;
}

test('the types of actors leave nothing in the plugin that a node would refuse', (t) => {
  void callers;
  t.deepEqual(Object.keys(orders), ['name', 'options', 'deadlineMs', 'start', 'stop', 'actors']);
});

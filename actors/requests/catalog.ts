/** Handles requests for topics, topic defaults and producer ids through the metadata cache and the catalog. */
import type {
  AlterTopicRequest,
  CreateTopicRequest,
  DeleteTopicRequest,
  Reply,
  ResolveReply,
  ResolveRequest,
  TopicChange,
} from '../../src/protocols/request.ts';
import { type CatalogAnswer, type CatalogRequest, catalogAddress } from '../catalog/contract.ts';
import { ANSWER_MS_MAX, type Done, gather, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';
import type { Numbered } from './request-tracker.ts';

type Changed = Extract<CatalogAnswer, { readonly type: 'changed' }>;
type Producer = Extract<CatalogAnswer, { readonly type: 'producer' }>;

export function resolve(desk: RequestContext, { names, ids = [], create }: ResolveRequest, done: Done): void {
  const asked = [...names, ...ids];
  const settle = gather<ResolveReply['topics'][number]>(asked.length, (topics) =>
    done({ call: 'resolve', topics }, NO_HOLDS),
  );
  asked.forEach((topic, index) => {
    desk.topics.byName(topic, create, (found) =>
      settle(index, found.ok ? { topic: found.value } : { name: String(topic), fault: found.fault }),
    );
  });
}

export function topics(desk: RequestContext, done: Done): void {
  desk.topics.list((found) => {
    if (found.ok) done({ call: 'topics', topics: found.value }, NO_HOLDS);
    else refuse(done, found.fault);
  });
}

export function changeTopic(
  desk: RequestContext,
  request: CreateTopicRequest | AlterTopicRequest | DeleteTopicRequest,
  done: Done,
): void {
  const call: TopicChange = request.call;
  desk.asker.ask<CatalogRequest, Changed>(
    catalogAddress(desk.node),
    (number) => changeOf(request, number),
    (answer) => {
      // The cast is needed because each reply type has its own literal `call`.
      if (answer.type === 'changed') done({ call, topic: answer.topic } as Reply, NO_HOLDS);
      else refuse(done, answer.fault);
    },
    desk.monotonic() + ANSWER_MS_MAX,
  );
}

function changeOf(
  request: CreateTopicRequest | AlterTopicRequest | DeleteTopicRequest,
  number: number,
): CatalogRequest & Numbered {
  const { call, ...fields } = request;
  switch (request.call) {
    case 'createTopic':
      return { ...(fields as Omit<CreateTopicRequest, 'call'>), type: 'create', request: number, onDemand: false };
    case 'alterTopic':
      return { ...(fields as Omit<AlterTopicRequest, 'call'>), type: 'alter', request: number };
    case 'deleteTopic':
      return { type: 'remove', request: number, name: request.name };
  }
}

export function producer(desk: RequestContext, done: Done): void {
  desk.asker.ask<CatalogRequest, Producer>(
    catalogAddress(desk.node),
    (request) => ({ type: 'producer', request }),
    (answer) => {
      if (answer.type === 'refused') refuse(done, answer.fault);
      else done({ call: 'producer', producerId: answer.producerId, epoch: answer.epoch }, NO_HOLDS);
    },
    desk.monotonic() + ANSWER_MS_MAX,
  );
}

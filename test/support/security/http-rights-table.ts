/** The rights of every route of the admin API and the schema registry. Rows run in order, so deletions come last. */
import { MEASURES } from '../../../src/admin/alerts/rules.ts';
import { PASSWORD } from '../secure-node.ts';

export interface HttpCase {
  readonly body?: object;
  readonly query?: string;
  /** Without the right the route succeeds, but omits this name. */
  readonly lists?: string;
  /** The status with all rights, if it is not a success. */
  readonly status?: number;
  /** The status without a right, if it is not 403. */
  readonly deniedStatus?: number;
}

/** Rights are separated by commas. An empty text needs only a login, and `public` not even that. */
export type HttpRow = readonly [rights: string, options?: HttpCase];

const DESCRIBE = 'describe cluster';
const ALTER = 'alter cluster';
const QUEUE = 'read group q, read topic t';
const DEAD_LETTERS = 'read group q.dlq, read topic q.dlq';
const SCHEMA = { body: { schema: '"string"' } };
const RESET = { body: { topic: 't', to: 'begin' } };
const CHANGE_ACTORS = 'write topic plugin.p.control, read topic plugin.p.inbox.reply';
const MISSING = { status: 404 };
/** The node under test is not in a cluster. */
const STANDALONE = { status: 400 };

/** The value of a path parameter, by the segment before it. */
export const PARAMETERS: Readonly<Record<string, string>> = {
  topics: 't',
  archives: 't',
  apps: 'shop',
  groups: 'g',
  plugins: 'p',
  queues: 'q',
  'dead-letters': 'q',
  scheduled: '1-0-1-0',
  subjects: 't-value',
  config: 't-value',
  settings: 'topics.partitions',
  partitions: '0',
  nodes: '1',
  ids: '1',
  versions: '1',
  undo: '0123abcd',
};

const REGISTRY: Record<string, HttpRow> = {
  'POST /subjects/:subject/versions': ['write topic t', SCHEMA],
  'PUT /config/:subject?': ['alterConfigs topic t', { body: { compatibility: 'NONE' } }],
  'GET /': [''],
  'GET /contexts': [''],
  'GET /mode/:subject?': [''],
  'GET /config/:subject?': [''],
  'GET /schemas': [''],
  'GET /schemas/types': [''],
  'GET /schemas/ids/:id': [''],
  'GET /schemas/ids/:id/schema': [''],
  'GET /schemas/ids/:id/subjects': [''],
  'GET /schemas/ids/:id/versions': [''],
  'GET /subjects': [''],
  'GET /subjects/:subject/versions': [''],
  'GET /subjects/:subject/versions/:version': [''],
  'GET /subjects/:subject/versions/:version/schema': [''],
  'GET /subjects/:subject/versions/:version/referencedby': [''],
  'POST /subjects/:subject': ['', SCHEMA],
  'POST /compatibility/subjects/:subject/versions/:version?': ['', SCHEMA],
};

const REGISTRY_DELETIONS: Record<string, HttpRow> = {
  'DELETE /config/:subject?': ['alterConfigs topic t'],
  'DELETE /subjects/:subject/versions/:version': ['alterConfigs topic t'],
  'DELETE /subjects/:subject': ['alterConfigs topic t', { query: 'permanent=true' }],
};

const API: Record<string, HttpRow> = {
  'GET /openapi.json': ['public'],
  'POST /login': ['public', { body: { user: 'app', password: PASSWORD } }],
  'GET /login': [''],
  'DELETE /login': [''],
  'POST /downloads': ['read topic t', { query: 'id=other&list=/topics/t/messages?search=absent' }],
  'GET /downloads/:id': [''],
  'GET /logins': [ALTER],
  'GET /login/oidc': ['public'],
  'POST /login/oidc': ['public', { body: { returnTo: '' }, ...MISSING }],
  'POST /login/oidc/token': ['public', { body: { url: '', secret: '' }, ...MISSING }],
  // topics
  'POST /topics': ['create topic new', { body: { name: 'new' } }],
  'GET /topics': ['describe topic t', { lists: 't' }],
  'GET /topic-settings': [''],
  'GET /topics/:name': ['describe topic t'],
  'GET /topics/:name/rates': ['describe topic t'],
  'PATCH /topics/:name': ['alterConfigs topic t', { body: { settings: { retentionMs: 3_600_000 } } }],
  'GET /topics/:name/partitions': ['describe topic t'],
  'GET /topics/:name/usage': ['describe topic t'],
  'GET /topics/:name/dependents': ['describe topic t'],
  'GET /topics/:name/groups': ['describe topic t'],
  'GET /topics/:name/queues': ['describe topic t'],
  'POST /topics/:topic/messages': ['write topic t', { body: { messages: [{ value: 'x' }] } }],
  'GET /topics/:topic/lookup': ['read topic t'],
  'GET /topics/:topic/trace': ['read topic t', { query: 'since=0' }],
  'GET /topics/:topic/messages': ['read topic t'],
  // groups
  'POST /groups/:group/commit': ['read group g, read topic t', { body: { topic: 't', cursor: '0:1' } }],
  'POST /groups/:group/reset': ['read group g, read topic t', RESET],
  'GET /groups': ['describe group g', { lists: 'g' }],
  'GET /groups/:group': ['describe group g'],
  'DELETE /groups/:group': ['delete group g'],
  // queues
  'POST /queues': [QUEUE, { body: { name: 'q', topics: ['t'] } }],
  'GET /queues': ['describe group q', { lists: 'q' }],
  'GET /groups/:group/dependents': ['describe group g'],
  'GET /queues/:name/dependents': ['describe group q'],
  'GET /queues/:name': ['describe group q', { deniedStatus: 404 }],
  'PATCH /queues/:name': ['read group q, alterConfigs group q', { body: { settings: { deliveriesMax: 3 } } }],
  'POST /queues/:name/unpark': [QUEUE, { body: { action: 'retry' } }],
  'POST /queues/:name/reset': [QUEUE, RESET],
  'GET /queues/:name/counts': [`${QUEUE}, ${DEAD_LETTERS}`],
  'GET /queues/:name/messages': [QUEUE, { query: 'state=waiting' }],
  'GET /queues/:name/message': [QUEUE, { query: 'id=t:0:0' }],
  // The message is waiting, and so cannot be retried.
  'POST /queues/:name/message/retry': [QUEUE, { body: { id: 't:0:0' }, status: 409 }],
  'POST /queues/:name/message/cancel': [QUEUE, { body: { id: 't:0:0' } }],
  // The message was cancelled.
  'POST /queues/:name/message/remove': [QUEUE, { body: { id: 't:0:0' }, status: 404 }],
  'POST /queues/:name/clean': [QUEUE, { body: { state: 'retrying' } }],
  'POST /queues/:name/purge': ['delete group q, read topic t'],
  'GET /dead-letters': ['describe topic q.dlq', { lists: 'q.dlq' }],
  'GET /dead-letters/:name': ['read group *, read topic q.dlq'],
  'GET /dead-letters/:name/causes': ['read group *, read topic q.dlq'],
  'GET /dead-letters/:name/messages': ['read group *, read topic q.dlq'],
  'POST /dead-letters/:name/resend': [
    'read group *, read topic q.dlq, write topic t',
    { body: { id: '0:0', to: 't', value: 'edited' } },
  ],
  'POST /dead-letters/:name/redrive': [
    'read group *, read topic q.dlq, write topic t',
    { body: { to: 't', limit: 1 } },
  ],
  'POST /dead-letters/:name/discard': ['read group *, read topic q.dlq'],
  // No dead letter is left, so it needs no retry topic.
  'POST /queues/:name/retry-failed': [`${QUEUE}, ${DEAD_LETTERS}`, { body: {} }],
  'DELETE /queues/:name': ['delete group q'],
  // delayed messages
  'POST /scheduled': ['write topic t', { body: { topic: 't', message: { value: 'x' }, delayMs: 3_600_000 } }],
  'GET /scheduled': ['read topic t', { query: 'topic=t' }],
  'PATCH /scheduled/:handle': ['delete topic t', { ...MISSING, body: { delayMs: 1 } }],
  'DELETE /scheduled/:handle': ['delete topic t', MISSING],
  'POST /repeats': ['write topic t', { body: { topic: 't', name: 'r', message: { value: 'x' }, everyMs: 3_600_000 } }],
  'GET /repeats': ['read topic t', { query: 'topic=t' }],
  'DELETE /repeats': ['delete topic t', { query: 'topic=t&name=r' }],
  // archives, of which this node has none
  'GET /archives': [''],
  'DELETE /archives/:topic': ['delete topic t', MISSING],
  'GET /archives/:topic/messages': ['read topic t', MISSING],
  'POST /archives/:topic/restore': ['read topic t', { ...MISSING, body: { into: 't' } }],
  // schemas
  'GET /schemas': [''],
  'POST /schemas/decode': ['', { body: { value: btoa('\0\0\0\0\x01\0') } }],
  'PUT /topics/:name/schema': ['alterConfigs topic t', { body: { value: ['t-value'] } }],
  'GET /topics/:name/schema': ['describeConfigs topic t'],
  'DELETE /topics/:name/schema': ['alterConfigs topic t'],
  // protocols
  'GET /usage': [DESCRIBE, { lists: 'admin' }],
  'GET /usage/:user': [DESCRIBE],
  'GET /usage/:user/topics': [DESCRIBE],
  'GET /refusals': [''],
  // Without a right on the cluster these cover the caller's part, which test/node/apps/own-parts.test.ts checks.
  'GET /clients': [DESCRIBE, { lists: 'admin' }],
  'GET /clients/:id': ['', MISSING],
  'DELETE /clients/:id': ['', MISSING],
  'GET /mqtt/sessions': [''],
  'GET /mqtt/sessions/:clientId': ['', MISSING],
  'DELETE /mqtt/sessions/:clientId': ['read mqttClient other', MISSING],
  'GET /mqtt/retained': [''],
  'DELETE /mqtt/retained': ['', { query: 'filter=none' }],
  'GET /amqp/vhosts': [''],
  'GET /amqp/queues': ['describe queue a', { lists: 'a' }],
  'GET /amqp/exchanges': ['describe exchange x', { lists: 'x' }],
  'GET /amqp/bindings': [''],
  'GET /amqp/queue': ['describe queue a', { query: 'name=a', deniedStatus: 404 }],
  'GET /amqp/exchange': ['describe exchange x', { query: 'name=x', deniedStatus: 404 }],
  'POST /amqp/exchange/publish': ['write exchange x', { query: 'name=x' }],
  'POST /amqp/queue/peek': ['read queue a', { query: 'name=a' }],
  'POST /amqp/queue/purge': ['read queue a', { query: 'name=a' }],
  'DELETE /amqp/queue': ['delete queue a', { query: 'name=a' }],
  'DELETE /amqp/exchange': ['delete exchange x', { query: 'name=x' }],
  // the cluster
  'GET /overview': [DESCRIBE],
  'GET /node': [DESCRIBE],
  'GET /settings': ['describeConfigs cluster'],
  'PUT /settings/:key': ['alterConfigs cluster', { body: { value: 3 } }],
  'DELETE /settings/:key': ['alterConfigs cluster'],
  // No rule suffices for these: they are for administrators.
  'GET /apps/:name/configuration': ['', { status: 403 }],
  'POST /apps/:name/configuration': ['', { status: 403, body: { document: {} } }],
  'GET /configuration': ['', { status: 403 }],
  'POST /configuration': ['', { status: 403, body: { document: {} } }],
  'GET /cluster': [DESCRIBE],
  'GET /cluster/tree': [DESCRIBE],
  'POST /cluster/rebalance': [ALTER, STANDALONE],
  'PUT /cluster/throttle': ['alterConfigs cluster', { body: { bytesPerSecond: 1_000 } }],
  'DELETE /cluster/throttle': ['alterConfigs cluster'],
  'POST /cluster/nodes/:node/drain': [ALTER, STANDALONE],
  'DELETE /cluster/nodes/:node': [ALTER, STANDALONE],
  'PUT /topics/:topic/partitions/:partition/replicas': [
    `${ALTER}, describe topic t`,
    { ...STANDALONE, body: { replicas: [1] } },
  ],
  'GET /alerts': [DESCRIBE],
  'GET /alerts/events': [DESCRIBE],
  'GET /alerts/rules': [DESCRIBE],
  'PUT /alerts/rules/:name': [ALTER, { body: { measure: Object.keys(MEASURES)[0], above: 1 } }],
  'DELETE /alerts/rules/:name': [ALTER],
  'GET /connectors': [DESCRIBE],
  'POST /connectors/reload': [ALTER],
  'GET /connectors/:name': [DESCRIBE, MISSING],
  'GET /connectors/:name/history': [DESCRIBE, MISSING],
  'POST /connectors/:name/replay': [ALTER, { body: { from: 'begin' }, ...MISSING }],
  'POST /connectors/:name/set-aside': [ALTER, { body: {}, ...MISSING }],
  'POST /connectors/:name/pause': [ALTER, MISSING],
  'POST /connectors/:name/resume': [ALTER, MISSING],
  'POST /connectors/:name/test': [ALTER, { body: { samples: [] }, status: 404 }],
  'GET /mirrors': [DESCRIBE],
  'POST /mirrors': [ALTER, { body: { name: 'none', from: ['no-port'] }, status: 400 }],
  'GET /mirrors/:name': [DESCRIBE, MISSING],
  'PATCH /mirrors/:name': [ALTER, MISSING],
  'DELETE /mirrors/:name': [ALTER, MISSING],
  'POST /mirrors/:name/pause': [ALTER, MISSING],
  'POST /mirrors/:name/resume': [ALTER, MISSING],
  'POST /mirrors/:name/verify': [ALTER, MISSING],
  'POST /mirrors/:name/promote': [ALTER, MISSING],
  'POST /mirrors/:name/reverse': [ALTER, { body: { from: ['no-port'] }, status: 400 }],
  'GET /plugins': [DESCRIBE],
  'GET /plugins/:name/actor': ['describe topic plugin.p.state', { query: 'key=k', ...MISSING }],
  'GET /plugins/:name/actors': ['describe topic plugin.p.state', MISSING],
  'PATCH /plugins/:name/actor': [CHANGE_ACTORS, { query: 'key=k', body: { state: 1 }, ...MISSING }],
  'DELETE /plugins/:name/actor': [CHANGE_ACTORS, { query: 'key=k', ...MISSING }],
  'POST /plugins/:name/actor/skip': [CHANGE_ACTORS, { query: 'key=k', ...MISSING }],
  'POST /plugins/:name/actor/migrate': [CHANGE_ACTORS, { query: 'key=k', ...MISSING }],
  'POST /plugins/:name/actors/migrate': [CHANGE_ACTORS, MISSING],
  'POST /plugins/:name/actor/send': ['write topic plugin.p.inbox', { query: 'key=k', ...MISSING }],
  'POST /plugins/:name/actor/ask': [
    'write topic plugin.p.inbox, read topic plugin.p.inbox.reply',
    { query: 'key=k', ...MISSING },
  ],
  'POST /plugins': [ALTER, { body: { file: 'none.ts' }, status: 400 }],
  'DELETE /plugins/:name': [ALTER, MISSING],
  'POST /plugins/:name/reload': [ALTER, MISSING],
  'POST /plugins/:name/disable': [ALTER, MISSING],
  'POST /plugins/:name/enable': [ALTER, MISSING],
  // access
  'POST /apps': [ALTER, { body: { name: 'shop' } }],
  'GET /apps': [DESCRIBE, { lists: 'shop' }],
  'GET /apps/:name': [DESCRIBE],
  'GET /apps/:name/affected': [ALTER],
  'GET /apps/:name/history': [DESCRIBE],
  'GET /app-usage': [DESCRIBE, { query: 'app=shop' }],
  'GET /apps/:name/grants': [DESCRIBE],
  'PATCH /apps/:name': [ALTER, { body: { partitionsMax: 5 } }],
  'POST /apps/:name/grants': [ALTER, { body: { access: 'consume', topic: 't' } }],
  'DELETE /apps/:name/grants': [ALTER, { query: 'access=consume&topic=t' }],
  'DELETE /apps/:name': [ALTER, { query: 'data=true' }],
  'GET /users': [DESCRIBE],
  'POST /users': [ALTER, { body: { name: 'other', password: PASSWORD } }],
  'PATCH /users/:name': [ALTER, { body: { admin: true } }],
  'DELETE /users/:name': [ALTER],
  'GET /acls': [DESCRIBE],
  'POST /acls': [ALTER, { body: { user: 'other', action: 'read', type: 'topic', name: 't' } }],
  'DELETE /acls': [ALTER, { query: 'user=other&action=read&type=topic&name=t' }],
  'GET /bans': [DESCRIBE],
  'POST /bans': [ALTER, { body: { type: 'user', name: 'other' } }],
  'DELETE /bans': [ALTER, { query: 'type=user&name=other' }],
  'GET /audit': [ALTER],
  'GET /topics/:name/access': [DESCRIBE],
  'PUT /topics/:name/access': [`alterConfigs topic t, ${DESCRIBE}`, { body: { mode: 'read-write' } }],
  'POST /topics/:name/empty': ['delete topic t', { body: {} }],
  'DELETE /topics/:name': ['delete topic t'],
  // An entry needs the rights of its action, which the tests in test/node/undo check.
  'GET /undo': [''],
  'POST /undo/:id/apply': ['', { body: {}, ...MISSING }],
  'DELETE /undo/:id': ['', MISSING],
};

const under = (prefix: string, rows: Record<string, HttpRow>) =>
  Object.entries(rows).map(([route, row]) => [route.replace(' ', ` ${prefix}`).replace(/\/$/, ''), row] as const);

export const HTTP_ROWS = new Map([
  ...under('/registry', REGISTRY),
  ...under('/api/v1', API),
  ...under('/registry', REGISTRY_DELETIONS),
]);

/** The portal's static files, which include the login page, and the manual. */
export const STATIC_ROUTES = ['GET /', 'GET /assets/:file', 'GET /docs', 'GET /docs/*'];

/** Accounts for every command and route that is not a step of the operator's test. Routes omit `/api/v1`. */

/** They change nothing in a cluster. */
export const READ_ONLY: readonly string[] = [
  ...[
    'acl delegations',
    'acl list',
    'actor list',
    'actor state',
    'app describe',
    'app list',
    'archive find',
    'archive get',
    'audit',
  ],
  ...['backup list', 'backup verify', 'ban list', 'business describe', 'cluster status', 'cluster tree', 'completion'],
  ...['config get', 'connector describe', 'connector list', 'connector outbox-sql', 'connector test', 'dlq list'],
  ...['dlq causes'],
  ...['dlq show', 'export', 'find', 'group describe', 'group list', 'health', 'log dump', 'log verify', 'mirror list'],
  ...['mirror status', 'mirror verify', 'mqtt retained list', 'mqtt session describe', 'mqtt session list'],
  ...['plugin list', 'queue counts', 'queue describe', 'queue list', 'queue messages', 'queue show', 'repeat list'],
  ...['scheduled list', 'status', 'topic describe', 'topic list', 'trace', 'undo list', 'user list'],
  ...['POST /connectors/{}/test', 'POST /mirrors/{}/verify', 'POST /schemas/decode'],
  ...['POST /registry/compatibility/subjects/{}/versions/{}?', 'POST /registry/subjects/{}'],
];

/** The commands and routes by the reason for which they are not steps. */
export const EXEMPT: Readonly<Record<string, readonly string[]>> = {
  'They act on local files or start nodes of their own, and not on a running cluster.': [
    ...['chaos', 'cluster local', 'plugin new', 'plugin test', 'profile delete', 'profile list', 'profile save'],
    ...['profile use', 'start'],
  ],
  "They publish or consume as an application does, which the test's load and consumers cover.": [
    ...['actor ask', 'bench', 'sub', 'POST /amqp/exchange/publish', 'POST /groups/{}/commit', 'POST /scheduled'],
    ...['POST /plugins/{}/actor/ask', 'POST /plugins/{}/actor/send'],
  ],
  'They need a fourth node, since each of the three has a replica of every partition.': [
    ...['node drain', 'node remove', 'POST /cluster/nodes/{}/drain', 'DELETE /cluster/nodes/{}'],
    ...['cluster throttle', 'PUT /cluster/throttle', 'DELETE /cluster/throttle'],
  ],
  'They repair a cluster that has lost disks, and the test loses none.': ['cluster recover', 'cluster salvage'],
  'They need a remote store, which the application does not use.': [
    'archive delete',
    'archive restore',
    'DELETE /archives/{}',
    'POST /archives/{}/restore',
  ],
  'They decide who may connect and act, and touch no message or position. The tests of rights cover them.': [
    ...['acl allow', 'acl assign', 'acl deny', 'acl remove', 'POST /acls', 'DELETE /acls'],
    ...['user add', 'user alter', 'user delete', 'POST /users', 'PATCH /users/{}', 'DELETE /users/{}'],
    ...['POST /login', 'POST /login/oidc', 'POST /login/oidc/token', 'DELETE /login'],
  ],
  "They act on an app's own account and prefix, and the application is not an app.": [
    ...['app alter', 'app create', 'app delete', 'app grant', 'app revoke'],
    ...['POST /apps', 'PATCH /apps/{}', 'DELETE /apps/{}', 'POST /apps/{}/grants', 'DELETE /apps/{}/grants'],
  ],
  'They need business ids, which the application does not use.': ['business move', 'business retire'],
  "They create accounts and empty objects from another broker's files.": ['import mosquitto', 'import rabbitmq'],
  'They decide which records a topic accepts, and the application uses no schemas.': [
    ...['PUT /topics/{}/schema', 'DELETE /topics/{}/schema', 'POST /registry/subjects/{}/versions'],
    ...['PUT /registry/config/{}?', 'DELETE /registry/config/{}?'],
    ...['DELETE /registry/subjects/{}', 'DELETE /registry/subjects/{}/versions/{}'],
  ],
  'It publishes a message whose content the ledger of the test does not know, and then discards one dead letter.': [
    'POST /dead-letters/{}/resend',
  ],
  'They change only alerts.': ['PUT /alerts/rules/{}', 'DELETE /alerts/rules/{}'],
};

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
    'app usage',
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
  ...['POST /connectors/{}/test', 'POST /downloads', 'POST /mirrors/{}/verify', 'POST /schemas/decode'],
  ...['POST /registry/compatibility/subjects/{}/versions/{}?', 'POST /registry/subjects/{}'],
];

/** The commands and routes by the reason for which they are not steps. */
export const EXEMPT: Readonly<Record<string, readonly string[]>> = {
  'They act on local files or start nodes of their own, and not on a running cluster.': [
    ...['chaos', 'cluster local', 'plugin new', 'plugin test', 'profile delete', 'profile list', 'profile save'],
    ...['profile use', 'start'],
  ],
  'It saturates the machine with a load of its own.': ['bench'],
  'They need a fourth node, since each of the three has a replica of every partition.': [
    'node remove',
    'DELETE /cluster/nodes/{}',
  ],
  'They repair a cluster that has lost disks, and the test loses none.': ['cluster recover', 'cluster salvage'],
  'They need an identity provider and a browser.': ['POST /login/oidc', 'POST /login/oidc/token'],
};

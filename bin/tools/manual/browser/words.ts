/** Turns text into the terms that the search compares. */
import { stemmer } from 'stemmer';

/** A word, or an identifier such as `retentionMs`, `admin.port` or `TOPIC_DENIED`. */
export const WORD = /[\p{L}\p{N}]+(?:['’._-][\p{L}\p{N}]+)*/gu;

const STOP_WORDS = new Set(
  `a about am an and any are as at be been being but by can could did do does doing for from get gets getting got had has
  have how i if in into is it its me my need of on or our please should so some someone something than that the their
  them then there these they this those to us want was way we were what when where which while who why with would
  you your callboard happen happens possible see use using also between example far just make many much sure anything
  already really actually still even ever whether know mean means able tell try trying help thing things best good
  goes went come comes coming now whole`.split(/\s+/),
);

/** The stemmer would take these names for other words. */
const NAMES = new Set(['windows', 'nats', 'https']);
const stemOf = (word: string): string => (NAMES.has(word) ? word : stemmer(word));

/** Words that readers use for the same thing. A match through this list counts less than one of the word itself. */
const SYNONYMS = [
  'delete remove drop erase',
  'change alter modify update',
  'create add declare',
  'send publish produce',
  'read consume receive subscribe',
  'reset rewind replay seek reprocess',
  'lag behind backlog',
  'duplicate twice deduplication idempotent',
  'lost missing disappear gone forgot',
  'delay later postpone schedule',
  'cron repeat recurring schedule periodic',
  'setting configuration config option',
  'login authentication auth',
  'right permission acl authorization',
  'user account',
  'tls ssl https',
  'docker container',
  'kubernetes k8s',
  'postgresql postgres',
  'portal ui dashboard console',
  'node broker server',
  'stop shutdown',
  'restart reboot',
  'start startup boot launch',
  'health healthy',
  'disable off',
  'message event record',
  'job task',
  'consumer subscriber',
  'producer publisher',
  'application app service program',
  'machine host server',
  'several multiple',
  'stuck hang frozen',
  'error exception',
  'folder directory',
  'purge clear empty wipe',
  'refuse reject deny',
  'fast faster speed',
  'enable activate',
  'pause suspend',
  'cancel abort',
  'join rejoin',
  'limit cap quota',
  'consume consumption',
  'payload body value content',
  'undo recover restore',
  'mistake accident accidentally',
  'upgrade update',
  'downgrade rollback',
  'version release',
  'previous earlier old',
  'poison bad',
  'disaster standby site',
  'migrate move',
  'amqp rabbitmq',
  'limit maximum max',
  'large big size bigger biggest larger largest huge',
  'increase raise grow',
  'downtime outage rolling',
  'crash fail failure',
  'broken damaged failed',
  'list show view inspect browse check',
  'parallel concurrency',
  'rotate renew change',
  'memory ram',
  'cpu core',
  'slow latency',
  'monitor metrics',
  'dlq dead',
  'sso oidc',
  'ttl expire',
  'notify notification alert',
  'difference differ versus vs choose',
  'tenant tenancy multitenant team',
  'safe durable durability guarantee',
  'retention keep kept',
].map((line) => line.split(' ').map(stemOf));

export const synonymsOf = (term: string): string[] =>
  SYNONYMS.flatMap((group) => (group.includes(term) ? group.filter((other) => other !== term) : []));

/** Verbs of two words, whose first word alone means something else. */
const COMPOUNDS = Object.entries({
  login: /\b(log|logs|logged|logging|sign|signed) in\b/gi,
  disable: /\b(turn|switch)(s|es|ed)? off\b/gi,
  enable: /\b(turn|switch)(s|es|ed)? on\b/gi,
  setup: /\bset(s|ting)? up\b/gi,
  backup: /\bback(s|ed|ing)? up\b/gi,
  timeout: /\btime[sd]? out\b/gi,
  rollback: /\broll(s|ed)? back\b/gi,
  shutdown: /\bshuts? down\b/gi,
});

export const wordsOf = (text: string): string[] =>
  COMPOUNDS.reduce((joined, [word, pattern]) => joined.replace(pattern, word), text).match(WORD) ?? [];

const known = new Map<string, readonly string[]>();

/**
 * Returns nothing for a stop word. An identifier gives its whole name without separators, so that `retention.ms` equals
 * `retentionMs`, followed by its parts.
 */
export function termsOfWord(word: string): readonly string[] {
  let terms = known.get(word);
  if (terms === undefined) {
    const plain = word.replace(/^(can['’]t|cannot|\w+n['’]t)$/i, 'not').replace(/['’].*/, '');
    const names = plain.split('.');
    // A name that begins with a capital, such as RabbitMQ, stays whole.
    const parts = names.flatMap((name) => name.split(/^[a-z]/.test(name) ? /[_-]|(?<=[a-z])(?=[A-Z])/ : /[_-]/));
    const forms = [plain, ...names, ...parts].map((form) => form.replace(/[._-]/g, '').toLowerCase());
    terms = [...new Set(forms.filter((form) => !STOP_WORDS.has(form)).map(stemOf))];
    known.set(word, terms);
  }
  return terms;
}

/**
 * Leaves out stop words, and amounts such as "7 days", which are the reader's own. "In 5 minutes" asks for a delay.
 * "Will" counts only as MQTT's noun.
 */
export function wordsOfQuery(query: string): string[] {
  const text = query
    .replace(/\bin \d+ (second|minute|hour|day)s?\b/gi, 'delayed')
    .replace(/\b\d+ ?(ms|seconds?|minutes?|hours?|days?|weeks?|[kmgt]i?b)\b/gi, '');
  const meansWill = /mqtt|last will|will message|^will$/i.test(text);
  return [...new Set(wordsOf(text))].filter(
    (word) => termsOfWord(word).length > 0 && (meansWill || !/^will$/i.test(word)),
  );
}

export const termsOf = (text: string): string[] => wordsOf(text).flatMap(termsOfWord);

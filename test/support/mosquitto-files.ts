/** Writes seeded configuration, password and ACL files for Mosquitto, in the spellings that people use. */
import { createHash, pbkdf2Sync } from 'node:crypto';
import { userInfo } from 'node:os';
import { SeededRandom } from '../../runtime/simulated/random.ts';

export const USERS = ['lamp', 'old device', 'zoë', 'a+b'];
export const NAMES = ['a', 'a/b', 'a/secret', 'big room/x', 'u/lamp/x', 'u/zoë/x', 'u/lamp/locked'];
export const SCHEMES = ['mqtt', 'mqtts', 'wss'] as const;
export type Ports = Record<(typeof SCHEMES)[number], number>;

/** Each of these keeps Mosquitto from starting. */
export const MISTAKES = {
  'mosquitto.conf': [
    ...['True', 'yes', '"true"', 'true# devices', 'true\t# devices', '= true', ''].map(
      (to) => `require_certificate ${to}`,
    ),
    ...['allow_anonymous no', 'Allow_anonymous false', 'acl-file acl', 'acl_file=acl', 'protocol ws', 'listener'],
    ...['acl_file acl\nacl_file passwd', 'acl_file acl # rights', 'allow_anonymous false\nper_listener_settings true'],
  ],
  acl: [
    'User lamp',
    'user',
    'topic',
    'topic Deny a',
    'topic deny a/# # private',
    'topic deny a#',
    'deny a',
    'topic a b',
  ],
};

export class Speller {
  readonly #seed: number;
  readonly #random: SeededRandom;

  constructor(seed: number) {
    this.#seed = seed;
    this.#random = new SeededRandom(seed);
  }

  /** Returns the texts by their paths. The folder must also hold server.crt, server.key and ca.crt. */
  files(ports: Ports): Record<string, string> {
    const isPerListener = this.#pick(false, false, true);
    const security = [
      ...this.#some(2, () => this.#flag('allow_anonymous')),
      ...this.#pick([this.#line('password_file', 'passwd')], [this.#line('password_file', './passwd')], []),
      ...this.#pick([this.#line('acl_file', 'acl')], [this.#line('acl_file', './acl')], []),
    ];
    // Three seeds in a row cover the three ways to treat client certificates.
    const tls = () => [
      this.#line('certfile', 'server.crt'),
      this.#line('keyfile', 'server.key'),
      this.#line('cafile', 'ca.crt'),
      ...this.#some(1, () => this.#flag('require_certificate')),
      this.#flag('require_certificate', this.#seed % 3 > 0),
      this.#flag('use_identity_as_username', this.#seed % 3 > 1),
    ];
    const listener = (port: number) => this.#commented('listener', String(port), '127.0.0.1');
    const own = isPerListener ? security : [];
    const include = this.#line('include_dir conf.d').trimEnd();
    const anonymous = () => this.#text(this.#some(1, () => this.#flag('allow_anonymous')));
    return {
      'mosquitto.conf': this.#text([
        `user ${userInfo().username}`,
        'set_tcp_nodelay true',
        this.#flag('per_listener_settings', isPerListener),
        ...(isPerListener
          ? [listener(ports.mqtt)]
          : this.#pick(
              [listener(ports.mqtt)],
              [this.#commented('port', String(ports.mqtt)), 'bind_address 127.0.0.1'],
            )),
        ...security,
        listener(ports.mqtts),
        ...this.#pick([include, ...tls(), ...own], [...own, ...tls(), include]),
        'include_dir web.d/',
        'check_retain_source false',
      ]),
      'web.d/web.conf': this.#text([listener(ports.wss), this.#commented('protocol', 'websockets'), ...tls(), ...own]),
      ...Object.fromEntries(
        ['Ab.conf', 'aa.conf', 'a_.conf', '.conf', 'z.conf.old'].map((name) => [`conf.d/${name}`, anonymous()]),
      ),
      passwd:
        this.#pick('', '', '\ufeff') +
        this.#text([...USERS.map((user) => this.#entry(user)), ...this.#some(1, () => `lamp:${this.#hash('new')}`)]),
      acl: this.#text([
        ...this.#topics(),
        ...[...USERS, 'lamp'].flatMap((user) => [
          this.#line('user', user + this.#pick('', '', '', '', ' # x', '\u00a0')),
          ...this.#topics(),
        ]),
        ...this.#some(2, () =>
          this.#line('pattern', this.#pick('u/%u/#', 'read u/#', 'write u/%u/x', 'deny u/+/locked')),
        ),
      ]),
    };
  }

  #topics(): string[] {
    return this.#some(4, () => {
      const filter = this.#pick('a', 'a/#', 'a/+', '+/secret', '+/x');
      const access = this.#pick('read', 'write', 'readwrite', 'readwrite', 'deny');
      return this.#line(
        'topic',
        ...this.#pick([filter], [access, filter], [access, `\t${filter}`], [access, 'big room/+'], [`${access}\ta/b`]),
      );
    });
  }

  #hash(password: string, salt = Buffer.from('twelve bytes')): string {
    const [scheme, hash] = this.#pick<[string, Buffer]>(
      ['7$101', pbkdf2Sync(password, salt, 101, 64, 'sha512')],
      ['6', createHash('sha512').update(password).update(salt).digest()],
    );
    return `$${scheme}$${salt.toString('base64')}$${hash.toString('base64')}`;
  }

  #entry(user: string): string {
    const hash = this.#hash('old');
    const valid = this.#pick(`${user}:${hash}`, ` ${user}\t: ${hash} `, `${user}::${hash}`, `${user}:${hash}:note`);
    const invalid = this.#pick(
      ...[
        `#${user}:${hash}`,
        `${user}\u00a0:${hash}`,
        `${user}:old`,
        `${user}:`,
        `${user}:!${hash}`,
        `${user}:${hash} # note`,
      ],
      ...[`${user}:${hash.slice(0, -2)}`, `${user}:${this.#hash('old', Buffer.from('nine byte'))}`],
    );
    return this.#pick(valid, valid, invalid);
  }

  #flag(name: string, isOn = this.#pick(true, false)): string {
    return this.#commented(name, this.#pick(String(isOn), String(Number(isOn))));
  }

  #commented(...words: string[]): string {
    return this.#line(...words, ...this.#pick([], ['# for the sensors'], ['#false'], ['; true']));
  }

  #line(...words: string[]): string {
    return this.#pick('', '  ') + words.join(this.#pick(' ', '   ')) + this.#pick('', ' ');
  }

  #text(lines: readonly string[]): string {
    const spaced = lines.flatMap((line) => [line, ...this.#pick([], [], [''], ['#allow_anonymous true'])]);
    return spaced.join(this.#pick('\n', '\r\n'));
  }

  #some(most: number, make: () => string): string[] {
    return Array.from({ length: this.#random.below(most + 1) }, make);
  }

  #pick<T>(...choices: T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }
}

/** Entry point of the password hashing thread. The async `pbkdf2` would occupy the threads that write to disk. */
import * as crypto from 'node:crypto';
import type { ForeignHash } from '../../model/access/password-hash.ts';

export const hashPassword = (parameters: Parameters<typeof crypto.pbkdf2Sync>): Uint8Array =>
  crypto.pbkdf2Sync(...parameters);

export function hashLike([password, like]: readonly [string, ForeignHash]): Uint8Array {
  const { salt, hash } = like;
  switch (like.type) {
    case 'sha512':
      return crypto.createHash('sha512').update(password).update(salt).digest();
    case 'rabbitmq':
      return crypto.createHash(like.digest).update(salt).update(password).digest();
    case 'pbkdf2':
      return crypto.pbkdf2Sync(password, salt, like.iterations, hash.length, 'sha512');
    case 'argon2id': {
      const { memoryKib: memory, passes, parallelism } = like;
      const parameters = { message: password, nonce: salt, tagLength: hash.length, memory, passes, parallelism };
      return crypto.argon2Sync('argon2id', parameters);
    }
  }
}

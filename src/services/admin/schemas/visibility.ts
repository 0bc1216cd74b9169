/** Any user may read the registry, except that an app needs a right to see the subjects of another app. */
import type { Resource } from '../../../model/access.ts';
import { appNameOf } from '../../../model/app.ts';
import { type Registry, RegistryError } from '../../../schemas/registry.ts';
import { readApps } from '../apps/storage.ts';
import type { Broker } from '../broker.ts';
import type { Session } from '../session.ts';

/** A subject has the rights of the topic that it is named after. */
export const resourceOf = (subject: string): Resource => ({
  type: 'topic',
  name: subject.replace(/-(key|value)$/, ''),
});

export interface Visibility {
  sees(subject: string): boolean;
  /** These throw as if a hidden subject or schema did not exist. */
  requireSubject(subject: string): void;
  requireSchema(id: number): void;
}

export async function visibilityOf(broker: Broker, session: Session, registry: Registry): Promise<Visibility> {
  const apps = broker.host.security.enabled ? await readApps(broker) : new Map();
  const isApp = apps.has(session.principal.user);
  /** A consumer also needs the subjects that its topic is bound to, and those that they refer to. */
  const sees = (subject: string): boolean => {
    if (!isApp || !apps.has(appNameOf(subject))) return true;
    const users = new Set([subject]);
    for (const one of users) {
      const topics = [resourceOf(one).name, ...registry.topicsBoundTo(one)];
      if (topics.some((name) => session.may('describe', { type: 'topic', name }))) return true;
      const referrers = registry.history(one, true).flatMap(({ version }) => registry.referencedBy(one, version, true));
      for (const use of referrers.flatMap((id) => registry.usesOf(id, true))) users.add(use.subject);
    }
    return false;
  };
  return {
    sees,
    requireSubject(subject) {
      if (!sees(subject)) throw new RegistryError('subjectNotFound', `Subject '${subject}' not found.`);
    },
    requireSchema(id) {
      if (isApp && !registry.usesOf(id, true).some(({ subject }) => sees(subject)))
        throw new RegistryError('schemaNotFound', `Schema ${id} not found`);
    },
  };
}

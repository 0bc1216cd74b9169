/** Any user may read the registry, except that the subjects of an app need a right. */
import type { Resource } from '../../model/access/access.ts';
import { appNameOf } from '../../model/budgets/app.ts';
import { type Registry, RegistryError } from '../../schemas/registry.ts';
import { readApps } from '../apps/storage.ts';
import type { Broker } from '../broker.ts';
import { cached } from '../lazy.ts';
import type { Session } from '../session.ts';

/** A subject has the rights of the topic that it is named after. */
export const resourceOf = (subject: string): Resource => ({
  type: 'topic',
  name: subject.replace(/-(key|value)$/, ''),
});

export interface Visibility {
  /** The registry without the versions that the caller may not read. */
  readonly visible: Registry;
  /** These throw as if a hidden subject or schema did not exist. */
  requireSubject(subject: string): void;
  requireSchema(id: number): void;
}

export async function visibilityOf(broker: Broker, session: Session, registry: Registry): Promise<Visibility> {
  const apps = broker.host.security.enabled ? await readApps(broker) : new Map();
  /** A consumer also needs the subjects that its topic is bound to. */
  const hasRight = cached((subject) => {
    const topics = [resourceOf(subject).name, ...registry.topicsBoundTo(subject)];
    return topics.some((name) => session.may('describe', { type: 'topic', name }));
  });
  const isOpen = (subject: string): boolean => !apps.has(appNameOf(subject)) || hasRight(subject);
  /** A reference reveals the one version that it names, and not those that follow a revocation. */
  const isReferredTo = (subject: string, version: number): boolean => {
    const referrers = new Set(registry.referencedBy(subject, version, true));
    for (const id of referrers)
      for (const use of registry.usesOf(id, true)) {
        if (hasRight(use.subject)) return true;
        for (const next of registry.referencedBy(use.subject, use.version, true)) referrers.add(next);
      }
    return false;
  };
  const visible = registry.showing((subject, version) => isOpen(subject) || isReferredTo(subject, version));
  return {
    visible,
    requireSubject(subject) {
      if (!isOpen(subject)) visible.versions(subject, true);
    },
    requireSchema(id) {
      if (apps.size > 0 && visible.usesOf(id, true).length === 0)
        throw new RegistryError('schemaNotFound', `Schema ${id} not found`);
    },
  };
}

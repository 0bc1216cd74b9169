/**
 * Keyed actors can belong to an app. One document for each plugin names that app, and everything else follows from it: the
 * actors have the app's rights, the app has rights on their topics and group, and the topics count for its limits. The
 * document stays for as long as the topics do, so that no other app gets their data by accident.
 */
import { type AclRule, AUTH_NAMESPACE } from '../access/access.ts';
import { type Documents, parsedDocument } from '../metadata/documents.ts';

/** The app that an administrator has chosen for a plugin's keyed actors. */
export interface OwnerChoice {
  readonly app?: string | undefined;
  /** The app may take over the topics that the actors have from another app, or from a time without one. */
  readonly adopt?: boolean | undefined;
}

/** The key, among the accounts and rules, of the document with the app's name. Part of the storage format. */
export const ownerKey = (plugin: string): string => `actors/${plugin}`;

/** Has the log lines of actors that belong to an app. */
export const logTopicOf = (plugin: string): string => `plugin.${plugin}.log`;

/** The plugin that has this name for its group or for one of its topics. */
export const pluginOfName = (name: string): string | undefined => /^plugin\.([\w-]+)(?:\.|$)/.exec(name)?.[1];

export const ownerOfActors = (documents: Documents, plugin: string | undefined): string | undefined =>
  plugin === undefined ? undefined : parsedDocument(documents.get(AUTH_NAMESPACE, ownerKey(plugin)));

/** The rights that an app has on its actors. They leave out the repartition topic, and writes to the state. */
export function ownerRules(app: string, plugin: string): AclRule[] {
  const rule = { effect: 'allow', user: app, address: '*', type: 'topic', prefix: true } as const;
  const group = `plugin.${plugin}`;
  return [
    ...['inbox', 'control', 'dlq', 'retry', 'log'].map(
      (suffix): AclRule => ({ ...rule, action: 'all', name: `${group}.${suffix}` }),
    ),
    { ...rule, action: 'read', name: `${group}.state` },
    { ...rule, action: 'describe', name: `${group}.` },
    { ...rule, action: 'all', type: 'group', name: group, prefix: false },
    { ...rule, action: 'all', type: 'group', name: `${group}.` },
  ];
}

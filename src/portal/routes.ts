/** The portal's pages, in the order of the menu. */

import type { FunctionComponent } from 'preact';
import type { Caller } from './caller.ts';
import type { IconName } from './components/icon.tsx';
import { AccessPage } from './pages/access.tsx';
import { ActorsPage } from './pages/actors.tsx';
import { AlertsPage } from './pages/alerts.tsx';
import { AmqpDetailPage, AmqpPage } from './pages/amqp.tsx';
import { AppsPage, userPageIn } from './pages/apps.tsx';
import { ArchivePage, ArchivesPage } from './pages/archive.tsx';
import { ClientsPage } from './pages/clients.tsx';
import { ClusterPage } from './pages/cluster.tsx';
import { ConnectorPage } from './pages/connector.tsx';
import { ConnectorsPage } from './pages/connectors.tsx';
import { DeadLettersOfPage, DeadLettersPage } from './pages/dead-letters.tsx';
import { GroupPage, GroupsPage } from './pages/groups.tsx';
import { MirrorPage, MirrorsPage } from './pages/mirrors.tsx';
import { OverviewPage } from './pages/overview.tsx';
import { PluginsPage } from './pages/plugins.tsx';
import { QueuePage, QueuesPage } from './pages/queues.tsx';
import { ScheduledPage } from './pages/scheduled.tsx';
import { SchemasPage, SubjectPage } from './pages/schemas.tsx';
import { SettingsPage } from './pages/settings.tsx';
import { TopicPage } from './pages/topic.tsx';
import { TopicsPage } from './pages/topics.tsx';
import { UndoPage } from './pages/undo.tsx';
import { UsagePage } from './pages/usage.tsx';

interface Route {
  readonly path: string;
  readonly title: string;
  readonly icon: IconName;
  /** Shown at `#/path`, and at `#/path/tab` if there is no detail page. */
  readonly page: FunctionComponent<{ tab: string }>;
  /** Shown at `#/path/name/tab`. */
  readonly detail?: FunctionComponent<{ name: string; tab: string }>;
  /** Whether the menu offers the page. By default it does, because most pages show each caller its part. */
  readonly isFor?: (caller: Caller) => boolean;
}

const seesCluster = (caller: Caller): boolean => caller.seesCluster;

export const SECTIONS: Readonly<Record<string, readonly Route[]>> = {
  '': [{ path: 'overview', title: 'Overview', icon: 'pulse', page: OverviewPage, isFor: seesCluster }],
  Messaging: [
    { path: 'topics', title: 'Topics', icon: 'layers', page: TopicsPage, detail: TopicPage },
    { path: 'groups', title: 'Consumer groups', icon: 'fork', page: GroupsPage, detail: GroupPage },
    { path: 'queues', title: 'Queues', icon: 'queue', page: QueuesPage, detail: QueuePage },
    { path: 'amqp', title: 'AMQP', icon: 'fork', page: AmqpPage, detail: AmqpDetailPage },
    { path: 'dead-letters', title: 'Dead letters', icon: 'tray', page: DeadLettersPage, detail: DeadLettersOfPage },
    { path: 'scheduled', title: 'Scheduled', icon: 'clock', page: ScheduledPage },
    { path: 'archive', title: 'Archive', icon: 'tray', page: ArchivesPage, detail: ArchivePage },
    { path: 'schemas', title: 'Schemas', icon: 'braces', page: SchemasPage, detail: SubjectPage },
    {
      path: 'connectors',
      title: 'Connectors',
      icon: 'plug',
      page: ConnectorsPage,
      detail: ConnectorPage,
      isFor: seesCluster,
    },
  ],
  Operations: [
    { path: 'apps', title: 'Apps', icon: 'grid', page: AppsPage, detail: userPageIn('Apps') },
    { path: 'usage', title: 'Usage', icon: 'bars', page: UsagePage, detail: userPageIn('Usage') },
    { path: 'clients', title: 'Clients', icon: 'screen', page: ClientsPage },
    { path: 'undo', title: 'Undo', icon: 'undo', page: UndoPage },
    { path: 'cluster', title: 'Cluster', icon: 'servers', page: ClusterPage, isFor: seesCluster },
    { path: 'mirrors', title: 'Mirrors', icon: 'copy', page: MirrorsPage, detail: MirrorPage, isFor: seesCluster },
    { path: 'actors', title: 'Supervision tree', icon: 'tree', page: ActorsPage, isFor: seesCluster },
    { path: 'alerts', title: 'Alerts', icon: 'bell', page: AlertsPage, isFor: seesCluster },
  ],
  Administration: [
    { path: 'access', title: 'Users and rights', icon: 'shield', page: AccessPage, isFor: seesCluster },
    { path: 'plugins', title: 'Plugins', icon: 'plug', page: PluginsPage, isFor: seesCluster },
    {
      path: 'settings',
      title: 'Settings',
      icon: 'sliders',
      page: SettingsPage,
      isFor: (caller) => caller.seesSettings,
    },
  ],
};

/** The sections that have pages for the caller. */
export const menuOf = (caller: Caller): (readonly [section: string, routes: readonly Route[]])[] =>
  Object.entries(SECTIONS)
    .map(([section, routes]) => [section, routes.filter(({ isFor }) => isFor?.(caller) ?? true)] as const)
    .filter(([, routes]) => routes.length > 0);

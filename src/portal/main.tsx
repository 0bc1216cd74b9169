/** The portal's frame: login, navigation, theme and the current page. */
import { render } from 'preact';
import { useEffect, useErrorBoundary, useState } from 'preact/hooks';
import { MANUAL_INDEX } from '../model/manual/manual.ts';
import { refresh, request, useApi } from './api.ts';
import { type Caller, CallerContext } from './caller.ts';
import { DialogHost } from './components/action.tsx';
import { Icon } from './components/icon.tsx';
import { Badge, Empty, Pending, Problem } from './components/layout.tsx';
import { ManualLink, PageSection } from './components/manual.tsx';
import { plural } from './format.ts';
import { sectionOfPage } from './help.ts';
import { LoginPage } from './pages/login.tsx';
import { UndoOffer } from './pages/undo.tsx';
import { installRenderRules } from './render-rules.ts';
import { menuOf, SECTIONS } from './routes.ts';
import { completeLogin, isBackFromProvider, noteLogout } from './single-sign-on.ts';
import { splitHash } from './url-state.ts';

function useHash(): string {
  const [hash, setHash] = useState(splitHash()[0]);
  useEffect(() => {
    window.onhashchange = () => setHash(splitHash()[0]);
    setHash(splitHash()[0]);
  }, []);
  return hash;
}

function toggleTheme(): void {
  const { dataset } = document.documentElement;
  dataset.theme = dataset.theme === 'dark' ? 'light' : 'dark';
  localStorage.setItem('theme', dataset.theme);
}

async function logOut(): Promise<void> {
  noteLogout();
  const [result] = await Promise.allSettled([request('DELETE', '/login')]);
  sessionStorage.removeItem('token');
  refresh();
  if (result.status === 'rejected' && result.reason.status !== 401)
    alert(`This tab is logged out, but its token stays valid until it expires: ${result.reason.message}`);
}

function Sidebar({ caller, current }: { caller: Caller; current: string }) {
  const { total: firing = 0, more } =
    useApi<{ total: number; more: boolean }>(caller.seesCluster ? '/alerts?limit=1' : null, 5_000).data ?? {};
  const [open, setOpen] = useState(false);
  return (
    <aside class={open ? 'open' : undefined}>
      <a class="brand" href="#/">
        Callboard
      </a>
      <button type="button" class="menu" aria-expanded={open} onClick={() => setOpen(!open)}>
        {firing > 0 && (
          <Badge tone="bad">
            {more && '≥ '}
            {plural(firing, 'alert')}
          </Badge>
        )}
        Menu
      </button>
      <nav aria-label="Main">
        {menuOf(caller).map(([section, routes]) => (
          <div key={section}>
            {section && <p>{section}</p>}
            {routes.map(({ path, title, icon }) => (
              <a key={path} href={`#/${path}`} aria-current={path === current && 'page'} onClick={() => setOpen(false)}>
                <Icon name={icon} />
                {title}
                {path === 'alerts' && firing > 0 && <Badge tone="bad">{more ? `≥ ${firing}` : firing}</Badge>}
              </a>
            ))}
          </div>
        ))}
      </nav>
      <ManualLink to={MANUAL_INDEX}>
        <Icon name="book" />
        Manual
      </ManualLink>
      <footer>
        <span>
          {caller.secured && <strong>{caller.user}</strong>}
          Node {caller.node} · v{caller.version}
        </span>
        <button type="button" class="quiet" title="Switch between light and dark" onClick={toggleTheme}>
          <Icon name="moon" />
        </button>
        {caller.secured && (
          <button type="button" class="quiet" title="Log out" onClick={logOut}>
            <Icon name="exit" />
          </button>
        )}
      </footer>
    </aside>
  );
}

function CurrentPage({ path, segments }: { path: string; segments: string[] }) {
  const route = Object.values(SECTIONS)
    .flat()
    .find((route) => route.path === path);
  if (route === undefined) return <Empty title="Page not found">Choose a page from the menu.</Empty>;
  const [name = '', tab = ''] = segments.map(decodeURIComponent);
  return (
    <PageSection.Provider value={sectionOfPage(path, route.detail ? tab : name)}>
      {name !== '' && route.detail ? <route.detail name={name} tab={tab} /> : <route.page tab={name} />}
    </PageSection.Provider>
  );
}

function GuardedPage(props: Parameters<typeof CurrentPage>[0]) {
  const [error] = useErrorBoundary();
  return error ? <Problem error={error} /> : <CurrentPage {...props} />;
}

function App({ refusal }: { refusal?: Error }) {
  const [, first, ...segments] = useHash().split('/');
  const { data: caller, error } = useApi<Caller>('/login', 10_000);
  if (error?.status === 401) return <LoginPage refusal={caller === undefined ? refusal : undefined} />;
  if (caller === undefined)
    return (
      <main>
        <h1 class="stand-in">Callboard</h1>
        <Pending error={error} />
      </main>
    );
  const path = first || (menuOf(caller)[0]?.[1][0]?.path ?? '');
  return (
    <CallerContext.Provider value={caller}>
      <button type="button" class="skip" onClick={() => document.querySelector('main')?.focus()}>
        Skip to content
      </button>
      <Sidebar caller={caller} current={path} />
      <main tabIndex={-1}>
        <h1 class="stand-in">Callboard</h1>
        <DialogHost page={[path, ...segments].join('/')}>
          <UndoOffer />
          <GuardedPage key={`${path}/${segments[0]}`} path={path} segments={segments} />
        </DialogHost>
      </main>
    </CallerContext.Provider>
  );
}

document.documentElement.dataset.theme =
  localStorage.getItem('theme') ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light');
addEventListener('keydown', (event) => {
  if (event.key !== '/' || (event.target as Element).matches('input, textarea, select')) return;
  event.preventDefault();
  document.querySelector<HTMLElement>('input[type=search]')?.focus();
});
installRenderRules();
const root = document.getElementById('app') as HTMLElement;
const show = (refusal?: Error): void => render(<App refusal={refusal} />, root);
if (isBackFromProvider()) {
  render(
    <main>
      <Pending />
    </main>,
    root,
  );
  completeLogin().then(() => show(), show);
} else show();

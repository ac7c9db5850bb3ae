// Turns sibling headings that name languages into tabs. Without this script, all sections show.
(() => {
  const LANGUAGES = ['Shell', 'TypeScript', 'Python', 'Go', 'Java'];
  const STORAGE_KEY = 'evermind-language';

  const level = (element) => Number(/^H(\d)$/.exec(element.tagName)?.[1] ?? Infinity);
  const isLanguage = (element) => LANGUAGES.includes(element.textContent);
  const create = (tag, properties) => Object.assign(document.createElement(tag), properties);

  /** Returns the sections of the run that starts at `first`, each as its heading and its content. */
  function sectionsFrom(first) {
    const sections = [];
    for (let element = first; element; element = element.nextElementSibling) {
      if (level(element) > level(first)) sections.at(-1).push(element);
      else if (level(element) === level(first) && isLanguage(element)) sections.push([element]);
      else break;
    }
    return sections;
  }

  /** Shows the language in every run that has it. */
  function show(language) {
    for (const list of document.querySelectorAll('.tabs')) {
      const tabs = [...list.children];
      if (!tabs.some((tab) => tab.textContent === language)) continue;
      for (const tab of tabs) {
        const isSelected = tab.textContent === language;
        tab.ariaSelected = isSelected;
        tab.tabIndex = isSelected ? 0 : -1;
        document.getElementById(tab.getAttribute('aria-controls')).hidden = !isSelected;
      }
    }
  }

  function choose(tab) {
    // Earlier runs change their height. Keep this tab at its place on the screen.
    const top = tab.getBoundingClientRect().top;
    show(tab.textContent);
    scrollBy(0, tab.getBoundingClientRect().top - top);
    tab.focus();
    try {
      localStorage.setItem(STORAGE_KEY, tab.textContent);
    } catch {
      // Storage is disabled, so the choice applies to this page only.
    }
  }

  function onKey(event) {
    const tabs = [...event.currentTarget.children];
    const at = tabs.indexOf(event.target);
    const to = { ArrowLeft: at - 1, ArrowRight: (at + 1) % tabs.length, Home: 0, End: -1 }[event.key];
    if (to === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    // mdBook would turn the page on an arrow key.
    event.stopPropagation();
    choose(tabs.at(to));
  }

  /** Opens the tab that the address points to, or points into. */
  function revealAnchor() {
    const target = document.getElementById(decodeURIComponent(location.hash.slice(1)));
    const panel = target?.closest('[role=tabpanel]');
    const tab = panel ? document.getElementById(panel.getAttribute('aria-labelledby')) : target;
    if (tab?.role !== 'tab') return;
    show(tab.textContent);
    target.scrollIntoView();
  }

  for (const first of document.querySelectorAll('main > :is(h2, h3, h4, h5, h6)')) {
    const sections = first.isConnected && isLanguage(first) ? sectionsFrom(first) : [];
    if (sections.length < 2) continue;
    const list = create('div', { className: 'tabs', role: 'tablist', ariaLabel: 'Language', onkeydown: onKey });
    first.before(list);
    for (const [heading, ...content] of sections) {
      // The tab takes over the id of its heading, so links to the heading still work.
      const { id, textContent } = heading;
      const tab = create('button', { id, textContent, role: 'tab', onclick: () => choose(tab) });
      const panel = create('div', { id: `${id}-panel`, role: 'tabpanel', tabIndex: 0 });
      tab.setAttribute('aria-controls', panel.id);
      panel.setAttribute('aria-labelledby', id);
      list.append(tab);
      heading.replaceWith(panel);
      panel.append(...content);
    }
  }

  // In reverse, so that each run ends up with its first language.
  [...LANGUAGES].reverse().forEach(show);
  try {
    show(localStorage.getItem(STORAGE_KEY));
  } catch {
    // Storage is disabled.
  }
  revealAnchor();
  addEventListener('hashchange', revealAnchor);
})();

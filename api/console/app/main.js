import { render } from '../vendor/preact.js';
import { App } from './shell/app.js';
import { html } from './ui/html.js';

render(html`<${App} />`, /** @type {HTMLElement} */ (document.getElementById('app')));

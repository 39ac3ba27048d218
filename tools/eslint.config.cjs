// The ESLint configuration for `make lint`. tools/lint.sh installs the required packages in bin/,
// and adds them to NODE_PATH. It runs in the root of the repository, where the patterns start.
const js = require('@eslint/js');
const html = require('eslint-plugin-html');
const globals = require('globals');

module.exports = [
	{ ignores: ['bin/', '_artifacts/'] },
	js.configs.recommended,
	{
		files: ['**/*.js', '**/*.html'],
		languageOptions: { globals: globals.browser },
		rules: { 'no-unused-vars': ['error', { varsIgnorePattern: '^_$' }] },
	},
	{ files: ['**/*.html'], plugins: { html } },

	// This test runs in Node.js.
	{ files: ['inspect/testdata/page.js'], languageOptions: { globals: globals.node } },

	// The browser tests inject this script and axe-core into the page.
	{
		files: ['tests/integration/browsertest/testdata/*.js'],
		languageOptions: { sourceType: 'script', globals: { probe: 'readonly', axe: 'readonly' } },
	},

	// This script defines a global function for the page that loads it.
	{
		files: ['view/testdata/follow.js'],
		languageOptions: { sourceType: 'script' },
		rules: { 'no-unused-vars': ['error', { vars: 'local' }] },
	},
];

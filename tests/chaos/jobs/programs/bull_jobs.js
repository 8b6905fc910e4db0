// The producer for Bull.
"use strict";

const queue = require("./queue");

require("./journal.js").produce((options) => queue.add({}, options));

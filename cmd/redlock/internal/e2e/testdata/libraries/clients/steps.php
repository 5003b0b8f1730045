<?php
// Answers each line of the input with the result of the step of that name. See README.md.

function serve(array $steps)
{
    while ($line = fgets(STDIN)) {
        try {
            echo json_encode($steps[trim($line)]()), "\n";
        } catch (Exception $error) {
            echo json_encode($error->getMessage()), "\n";
        }
    }
}

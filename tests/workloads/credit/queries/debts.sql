CREATE TABLE total_debts AS SELECT person, sum(debt) AS debt FROM debts GROUP BY ALL;
